//! Reads the source of the server: what each file defines and names. Unit tests are left out.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::ParseStream;
use syn::visit::{self, Visit};
use syn::{Attribute, Item, Signature, UseTree, Visibility};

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

/// A trait, with the parts of the core that it lends itself.
pub struct Trait {
    pub name: String,
    pub supertraits: Names,
    pub parts: Names,
}

pub struct Function {
    pub name: String,
    /// The types and traits of its parameters, `self` included.
    pub gets: Names,
}

/// What a file contains.
#[derive(Default)]
pub struct File {
    /// Below `src`.
    pub path: String,
    pub types: Vec<Type>,
    pub traits: Vec<Trait>,
    pub functions: Vec<Function>,
    /// The name of each view, with its parts.
    pub views: Vec<(String, Names)>,
    /// The types to which it adds methods.
    pub extends: Names,
    /// Each path that begins with `crate`, without that word.
    pub paths: Vec<Vec<String>>,
    /// The type or trait whose methods are being read.
    owner: Names,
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

    /// `view! { struct View { part: Type, ... } trait Lender { ... } }`
    fn add_view(&mut self, call: &syn::Macro) {
        let both =
            |input: ParseStream| Ok((input.parse::<syn::ItemStruct>()?, input.parse::<syn::ItemTrait>()?));
        let (view, lender) = call.parse_body_with(both).expect("a view is a struct and a trait");
        let parts: Names = view.fields.iter().flat_map(|field| names(&field.ident)).collect();
        self.views.push((view.ident.to_string(), parts.clone()));
        self.traits.push(Trait { name: lender.ident.to_string(), supertraits: Names::new(), parts });
        self.visit_item(&Item::Struct(view));
    }

    /// `part!(trait Lender { fn part / part_mut -> Type })`
    fn add_part(&mut self, call: &syn::Macro) {
        let words = words(call.tokens.clone());
        let after =
            |keyword: &str| words[words.iter().position(|word| word == keyword).expect(keyword) + 1].clone();
        self.traits.push(Trait {
            name: after("trait"),
            supertraits: Names::new(),
            parts: [after("fn")].into(),
        });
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
            Item::Trait(item) => {
                let (name, supertraits) = (item.ident.to_string(), names(&item.supertraits));
                self.owner = [name.clone()].into();
                self.traits.push(Trait { name, supertraits, parts: Names::new() });
            }
            Item::Impl(item) => {
                self.owner =
                    &(&names(&item.self_ty) | &names(&item.generics)) | &names(&item.generics.where_clause);
                if item.trait_.is_none() {
                    self.extends.extend(words(item.self_ty.to_token_stream()).into_iter().take(1));
                }
            }
            Item::Macro(item) if item.mac.path.is_ident("view") => self.add_view(&item.mac),
            Item::Macro(item) if item.mac.path.is_ident("part") => self.add_part(&item.mac),
            _ => {}
        }
        visit::visit_item(self, item);
    }

    fn visit_trait_item_fn(&mut self, function: &syn::TraitItemFn) {
        if function.default.is_some() {
            visit::visit_trait_item_fn(self, function);
        }
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        if !is_test(&function.attrs) {
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_signature(&mut self, signature: &Signature) {
        let mut gets = &names(&signature.generics) | &names(&signature.generics.where_clause);
        for input in &signature.inputs {
            match input {
                syn::FnArg::Receiver(_) => gets.extend(self.owner.clone()),
                syn::FnArg::Typed(typed) => gets.extend(names(&typed.ty)),
            }
        }
        if gets.contains("Self") {
            gets.extend(self.owner.clone());
        }
        self.functions.push(Function { name: signature.ident.to_string(), gets });
        visit::visit_signature(self, signature);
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
