//! Reads the source of the server: what each file defines and names. Unit tests are left out.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::visit::{self, Visit};
use syn::{Attribute, Ident, ImplItem, UseTree, Visibility};

/// A module of `src`, and a name that is defined somewhere in it.
pub type Name = (String, String);
pub type Names = BTreeSet<Name>;

/// A type, a function, a method, a constant or a re-export.
#[derive(Default)]
pub struct Item {
    pub name: String,
    pub is_type: bool,
    /// The types of its fields, or those in its signature, `Self` included.
    pub has: Names,
    /// Everything that it names.
    pub names: Names,
    /// Its fields that other subjects can see.
    pub public_fields: Vec<String>,
}

/// What a file contains.
#[derive(Default)]
pub struct File {
    /// Below `src`.
    pub path: String,
    pub items: Vec<Item>,
    /// The types to which it adds methods.
    pub extends: Names,
    /// The whole path of each imported name.
    imports: BTreeMap<String, Vec<String>>,
}

impl File {
    pub fn parse(path: &str, text: &str) -> File {
        let mut file = File { path: path.to_owned(), ..File::default() };
        let syntax = syn::parse_file(text).unwrap_or_else(|e| panic!("{path}: {e}"));
        file.visit_file(&syntax);
        syntax.items.iter().for_each(|item| file.add_item(item));
        file
    }

    /// The folder that it is in, or its own name if it has none.
    pub fn subject(&self) -> &str {
        self.path.split(['/', '.']).next().unwrap_or_default()
    }

    /// Everything that it imports or names.
    pub fn names(&self) -> Names {
        let imported = self.imports.values().flat_map(|path| self.resolve(path));
        imported.chain(self.items.iter().flat_map(|item| item.names.clone())).collect()
    }

    /// The names in a path. One that does not lead to another subject counts as its own.
    fn resolve(&self, path: &[String]) -> Names {
        let imported = self.imports.get(&path[0]);
        let path = [imported.map_or(&path[..1], Vec::as_slice), &path[1..]].concat();
        let depth = self.path.trim_end_matches("/mod.rs").split('/').count();
        let ups = path.iter().take_while(|word| *word == "super").count();
        let (subject, words) = match path[0].as_str() {
            first if first == "crate" || ups == depth => match &path[ups.max(1)..] {
                [] => return Names::new(),
                words => (words[0].as_str(), words),
            },
            _ => (self.subject(), &path[..]),
        };
        words.iter().map(|word| (subject.to_owned(), word.clone())).collect()
    }

    /// Reads tokens and not syntax, so that it sees the arguments of macros too.
    fn names_in(&self, syntax: &impl ToTokens) -> Names {
        let (words, mut names) = (words(syntax.to_token_stream()), Names::new());
        let mut rest = &words[..];
        while let [first, after @ ..] = rest {
            let mut path = vec![first.clone()];
            rest = after;
            while let [one, two, next, after @ ..] = rest
                && one == ":"
                && two == ":"
            {
                path.push(next.clone());
                rest = after;
            }
            // A variable or a field may have the name of a module.
            let is_call = rest.first().is_some_and(|next| next == "(");
            if path.len() > 1 || is_call || first.starts_with(char::is_uppercase) {
                names.extend(self.resolve(&path));
            }
        }
        names
    }

    fn add_use(&mut self, tree: &UseTree, before: &[String], is_export: bool) {
        let and = |name: &Ident| [before, &[name.to_string()]].concat();
        let (name, path) = match tree {
            UseTree::Path(path) => return self.add_use(&path.tree, &and(&path.ident), is_export),
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.add_use(tree, before, is_export));
            }
            UseTree::Name(name) if name.ident == "self" => {
                (before[before.len() - 1].clone(), before.to_vec())
            }
            UseTree::Name(name) => (name.ident.to_string(), and(&name.ident)),
            UseTree::Rename(rename) => (rename.rename.to_string(), and(&rename.ident)),
            UseTree::Glob(_) => ("*".to_owned(), before.to_vec()),
        };
        // Their users cannot be told apart, so they count as items.
        if is_export || name == "*" {
            self.items.push(Item { name: name.clone(), names: self.resolve(&path), ..Item::default() });
        }
        self.imports.insert(name, path);
    }

    fn add_item(&mut self, item: &syn::Item) {
        let types =
            |fields: &syn::Fields| Names::from_iter(fields.iter().flat_map(|field| self.names_in(&field.ty)));
        let of_type = |name: &Ident, has: Names| Item {
            name: name.to_string(),
            is_type: true,
            names: has.clone(),
            has,
            ..Item::default()
        };
        let other = |name: &Ident, has| Item {
            name: name.to_string(),
            has,
            names: self.names_in(item),
            ..Item::default()
        };
        let found = match item {
            syn::Item::Use(_) => return,
            syn::Item::Mod(syn::ItemMod { attrs, .. })
            | syn::Item::Impl(syn::ItemImpl { attrs, .. })
            | syn::Item::Fn(syn::ItemFn { attrs, .. })
                if is_test(attrs) =>
            {
                return;
            }
            syn::Item::Impl(block) => return self.add_methods(block),
            syn::Item::Struct(item) => {
                let public = item.fields.iter().filter(|field| is_public(&field.vis));
                let public_fields = public.map(|field| field.ident.to_token_stream().to_string()).collect();
                Item { public_fields, ..of_type(&item.ident, types(&item.fields)) }
            }
            syn::Item::Enum(item) => of_type(
                &item.ident,
                item.variants.iter().flat_map(|variant| types(&variant.fields)).collect(),
            ),
            syn::Item::Type(item) => of_type(&item.ident, self.names_in(&item.ty)),
            syn::Item::Fn(item) => other(&item.sig.ident, self.names_in(&item.sig)),
            syn::Item::Const(item) => other(&item.ident, self.names_in(&item.ty)),
            _ => Item { names: self.names_in(item), ..Item::default() },
        };
        self.items.push(found);
    }

    fn add_methods(&mut self, block: &syn::ItemImpl) {
        let owner = self.names_in(&block.self_ty);
        if block.trait_.is_none() {
            self.extends.extend(owner.clone());
        }
        for item in &block.items {
            let (name, has) = match item {
                ImplItem::Fn(method) if is_test(&method.attrs) => continue,
                ImplItem::Fn(method) => (method.sig.ident.to_string(), &owner | &self.names_in(&method.sig)),
                _ => (String::new(), owner.clone()),
            };
            self.items.push(Item { name, has, names: &owner | &self.names_in(item), ..Item::default() });
        }
    }
}

/// Finds the imports, also those within functions.
impl Visit<'_> for File {
    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        if !is_test(&item.attrs) {
            self.add_use(&item.tree, &[], !matches!(item.vis, Visibility::Inherited));
        }
    }
}

fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| words(attribute.meta.to_token_stream()).concat() == "cfg(test)")
}

fn is_public(visibility: &Visibility) -> bool {
    match visibility {
        Visibility::Public(_) => true,
        Visibility::Restricted(restricted) => restricted.path.is_ident("crate"),
        Visibility::Inherited => false,
    }
}

/// The tokens as text. The name of a method or a field stays with its `.` or `fn`, because it is no path.
fn words(tokens: TokenStream) -> Vec<String> {
    let mut all = Vec::<String>::new();
    for token in tokens {
        match (&token, all.last_mut()) {
            (TokenTree::Group(group), _) => {
                let open = if group.delimiter() == proc_macro2::Delimiter::Parenthesis { "(" } else { "{" };
                all.extend([vec![open.to_owned()], words(group.stream()), vec![")".to_owned()]].concat());
            }
            (_, Some(last)) if last == "." || last == "fn" => *last += &token.to_string(),
            _ => all.push(token.to_string()),
        }
    }
    all
}

#[test]
fn every_way_to_name_another_subject_is_seen() {
    let text = "use crate::{route, mesh::{Mesh, frame}}; use super::super::storage::*; use super::own;
                fn f() { crate::admin::run(); vec![0..crate::exec::MAX] }
                #[cfg(test)] mod tests { use crate::core::Core; }";
    let subjects =
        BTreeSet::from_iter(File::parse("client/table.rs", text).names().into_iter().map(|name| name.0));
    assert_eq!(Vec::from_iter(subjects), ["admin", "client", "exec", "mesh", "route", "storage"]);
}
