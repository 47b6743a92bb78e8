//! Reads the source of the server: what each file defines and names. Unit tests are left out.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::visit::{self, Visit};
use syn::{Attribute, Item, UseTree, Visibility};

/// The identifiers in a piece of syntax.
pub type Names = BTreeSet<String>;

/// A struct, an enum or an alias.
pub struct Type {
    pub name: String,
    /// The types that it contains.
    pub holds: Names,
    /// Its fields that other subjects can see.
    pub public_fields: Vec<String>,
}

/// What a file contains.
#[derive(Default)]
pub struct File {
    /// Below `src`.
    pub path: String,
    pub types: Vec<Type>,
    /// The types to which it adds methods.
    pub extends: Names,
    /// Each path that begins with `crate`, without that word.
    pub paths: Vec<Vec<String>>,
}

impl File {
    pub fn parse(path: &str, text: &str) -> File {
        let mut file = File { path: path.to_owned(), ..File::default() };
        file.visit_file(&syn::parse_file(text).unwrap_or_else(|e| panic!("{path}: {e}")));
        file
    }

    /// The folder that it is in, or its own name if it has none.
    pub fn subject(&self) -> &str {
        self.path.split(['/', '.']).next().unwrap_or_default()
    }

    /// Notes a path. One that begins with `super` counts if it leaves the subject.
    fn add_path(&mut self, path: &[String]) {
        let depth = self.path.trim_end_matches("/mod.rs").split('/').count();
        let ups = path.iter().take_while(|word| *word == "super").count();
        if path.first().is_some_and(|first| first == "crate") || ups == depth {
            self.paths.push(path[ups.max(1)..].to_vec());
        }
    }

    fn add_use(&mut self, tree: &UseTree, before: &[String]) {
        let and = |name: &syn::Ident| [before, &[name.to_string()]].concat();
        match tree {
            UseTree::Path(path) => self.add_use(&path.tree, &and(&path.ident)),
            UseTree::Name(name) => self.add_path(&and(&name.ident)),
            UseTree::Rename(rename) => self.add_path(&and(&rename.ident)),
            UseTree::Glob(_) => self.add_path(before),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_use(tree, before)),
        }
    }
}

impl Visit<'_> for File {
    fn visit_item(&mut self, item: &Item) {
        let mut add_type = |name: &syn::Ident, holds: Names, public_fields| {
            self.types.push(Type { name: name.to_string(), holds, public_fields })
        };
        match item {
            Item::Mod(item) if is_test(&item.attrs) => return,
            Item::Impl(item) if is_test(&item.attrs) => return,
            Item::Fn(item) if is_test(&item.attrs) => return,
            Item::Use(item) if is_test(&item.attrs) => return,
            Item::Use(item) => self.add_use(&item.tree, &[]),
            Item::Struct(item) => {
                let public = item.fields.iter().filter(|field| is_public(&field.vis));
                let public = public.map(|field| field.ident.to_token_stream().to_string()).collect();
                add_type(&item.ident, item.fields.iter().flat_map(|field| names(&field.ty)).collect(), public)
            }
            Item::Enum(item) => {
                let fields = item.variants.iter().flat_map(|variant| &variant.fields);
                add_type(&item.ident, fields.flat_map(|field| names(&field.ty)).collect(), Vec::new())
            }
            Item::Type(item) => add_type(&item.ident, names(&item.ty), Vec::new()),
            Item::Impl(item) if item.trait_.is_none() => {
                self.extends.extend(words(item.self_ty.to_token_stream()).into_iter().take(1));
            }
            Item::Macro(item) if item.mac.path.is_ident("view") => {
                let words = words(item.mac.tokens.clone());
                let name =
                    words.into_iter().skip_while(|word| word != "struct").nth(1).expect("a view is a struct");
                self.types.push(Type { name, holds: Names::new(), public_fields: Vec::new() });
            }
            _ => {}
        }
        visit::visit_item(self, item);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        if !is_test(&function.attrs) {
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        self.add_path(&Vec::from_iter(path.segments.iter().map(|segment| segment.ident.to_string())));
        visit::visit_path(self, path);
    }
}

fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| words(attribute.to_token_stream()) == ["cfg", "test"])
}

fn is_public(visibility: &Visibility) -> bool {
    match visibility {
        Visibility::Public(_) => true,
        Visibility::Restricted(restricted) => restricted.path.is_ident("crate"),
        Visibility::Inherited => false,
    }
}

fn names(syntax: &impl ToTokens) -> Names {
    words(syntax.to_token_stream()).into_iter().collect()
}

fn words(tokens: TokenStream) -> Vec<String> {
    let words_of = |token| match token {
        TokenTree::Ident(word) => vec![word.to_string()],
        TokenTree::Group(group) => words(group.stream()),
        _ => Vec::new(),
    };
    tokens.into_iter().flat_map(words_of).collect()
}

#[test]
fn every_way_to_name_another_subject_is_seen() {
    let text = "use crate::{tls, mesh::{Mesh, frame}}; use super::super::storage::*; use super::own;
                fn f() { crate::admin::run() } #[cfg(test)] mod tests { use crate::core::Core; }";
    let paths = File::parse("client/table.rs", text).paths;
    let paths = Vec::from_iter(paths.iter().map(|path| path.join("::")));
    assert_eq!(paths, ["tls", "mesh::Mesh", "mesh::frame", "storage", "admin::run"]);
}
