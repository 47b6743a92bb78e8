//! Rust's test harness cannot skip a test once it runs. A suite that imports this crate with `#[macro_use]` gets a
//! `#[test]` that can, so that no test has to know beforehand which peers its helpers start.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Marks a test, and runs its body with `kit::unless_skipped`.
#[proc_macro_attribute]
pub fn test(_: TokenStream, function: TokenStream) -> TokenStream {
    let code = |text: &str| text.parse::<TokenStream>().expect("it is Rust").into_iter();
    let mut signature = Vec::from_iter(function);
    let closure = Group::new(Delimiter::Parenthesis, code("||").chain(signature.pop()).collect());
    let body = Group::new(Delimiter::Brace, code("kit::unless_skipped").chain([closure.into()]).collect());
    code("#[core::prelude::v1::test]").chain(signature).chain([TokenTree::from(body)]).collect()
}
