//! The repository's Rust files, and the part of each that is compiled outside tests.

use std::{fs, path::Path};
use syn::{
    Attribute, Item, ItemUse, Meta, Token, UseTree,
    parse::{ParseStream, Parser, discouraged::AnyDelimiter},
    punctuated::Punctuated,
};

pub(super) struct Source {
    /// From the repository's root.
    pub(super) path: String,
    pub(super) text: String,
    /// Its tokens without comments, attributes and test-only items, and with a space only between two
    /// words. Each imported name has a `use` of its own.
    pub(super) code: String,
    /// The paths of the modules that it declares for tests only, without `.rs`.
    test_modules: Vec<String>,
}

impl Source {
    pub(super) fn new(path: &str, text: &str) -> Source {
        let (path, text) = (path.to_owned(), text.to_owned());
        let mut source = Source { path, text: text.clone(), code: String::new(), test_modules: vec![] };
        let parsed = (|input: ParseStream<'_>| source.read(input)).parse_str(&text);
        parsed.unwrap_or_else(|error| panic!("{}: {error}", source.path));
        source
    }

    /// Whether it is this file, or a file of this directory or module.
    pub(super) fn is_in(&self, place: &str) -> bool {
        self.path.strip_prefix(place).is_some_and(|rest| ["", ".rs"].contains(&rest) || rest.starts_with('/'))
    }

    fn read(&mut self, input: ParseStream<'_>) -> syn::Result<()> {
        while !input.is_empty() {
            input.call(Attribute::parse_inner)?;
            // A macro's body may have a `#` that starts no attribute.
            let is_attribute = input.fork().call(Attribute::parse_outer).is_ok();
            let attributes = if is_attribute { input.call(Attribute::parse_outer)? } else { vec![] };
            if input.is_empty() {
                break;
            }
            // On anything but an item, such as a field, the attribute exempts nothing.
            if attributes.iter().any(is_test_only) && input.fork().parse::<Item>().is_ok() {
                if let Item::Mod(module) = input.parse()? {
                    let roots = ["/lib.rs", "/main.rs", "/mod.rs", ".rs"];
                    let parent = roots.iter().find_map(|root| self.path.strip_suffix(root)).unwrap();
                    self.test_modules.push(format!("{parent}/{}", module.ident));
                }
            } else if (input.peek(Token![use]) || input.peek2(Token![use]))
                && input.fork().parse::<ItemUse>().is_ok()
            {
                let is_hidden = attributes.iter().any(|it| has_argument(it, "doc", "hidden"));
                let keyword = if is_hidden { "hidden use " } else { "use " };
                self.import(keyword, &input.parse::<ItemUse>()?.tree);
            } else if input.cursor().any_group().is_some() {
                let (delimiter, _, content) = input.parse_any_delimiter()?;
                let ends = match format!("{delimiter:?}").as_str() {
                    "Brace" => ["{", "}"],
                    "Bracket" => ["[", "]"],
                    _ => ["(", ")"],
                };
                self.push(ends[0]);
                self.read(&content)?;
                self.push(ends[1]);
            } else {
                self.push(&input.step(|cursor| Ok(cursor.token_tree().unwrap()))?.to_string());
            }
        }
        Ok(())
    }

    fn import(&mut self, prefix: &str, tree: &UseTree) {
        match tree {
            UseTree::Path(path) => self.import(&format!("{prefix}{}::", path.ident), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.import(prefix, tree)),
            UseTree::Name(syn::UseName { ident }) | UseTree::Rename(syn::UseRename { ident, .. }) => {
                self.push(&format!("{prefix}{ident};"))
            }
            UseTree::Glob(_) => self.push(&format!("{prefix}*;")),
        }
    }

    fn push(&mut self, token: &str) {
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        if self.code.ends_with(is_word) && token.starts_with(is_word) {
            self.code.push(' ');
        }
        self.code += token;
    }
}

fn arguments(meta: &Meta, name: &str) -> Vec<Meta> {
    let list = meta.require_list().ok().filter(|list| list.path.is_ident(name));
    let parsed =
        list.and_then(|list| list.parse_args_with(Punctuated::<_, Token![,]>::parse_terminated).ok());
    parsed.into_iter().flatten().collect()
}

fn has_argument(attribute: &Attribute, name: &str, argument: &str) -> bool {
    arguments(&attribute.meta, name).iter().any(|it| it.path().is_ident(argument))
}

/// `#[cfg(test)]` or `#[cfg(all(test, …))]`.
fn is_test_only(attribute: &Attribute) -> bool {
    let mut all = arguments(&attribute.meta, "cfg").into_iter().flat_map(|it| arguments(&it, "all"));
    has_argument(attribute, "cfg", "test") || all.any(|it| it.path().is_ident("test"))
}

/// Parses files. Those of test-only modules have no code.
pub(super) fn parse<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<Source> {
    let mut all: Vec<Source> = files.into_iter().map(|(path, text)| Source::new(path, text)).collect();
    let test_modules: Vec<String> = all.iter().flat_map(|file| file.test_modules.clone()).collect();
    for file in &mut all {
        if test_modules.iter().any(|module| file.is_in(module)) {
            file.code.clear();
        }
    }
    all
}

/// The path and text of every Rust file of the repository, apart from generated ones.
pub(super) fn read_all(root: &Path, directory: &Path, all: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let path = entry.path();
        let name = path.strip_prefix(root).unwrap().to_string_lossy().into_owned();
        let is_generated = name.starts_with('.')
            || ["store", "reference-impl/proto"].contains(&&*name)
            || path.ends_with("target")
            || path.join("CACHEDIR.TAG").exists();
        if entry.file_type().unwrap().is_dir() && !is_generated {
            read_all(root, &path, all);
        } else if name.ends_with(".rs") {
            all.push((name, fs::read_to_string(path).unwrap()));
        }
    }
}

#[test]
fn only_test_items_and_comments_are_left_out() {
    let text = r#"
        //! Comment.
        #[cfg(test)]
        mod tests;
        use std::{fs, io::{self, Read as _}};
        struct A { #[cfg(test)] field: u8 }
        impl A {
            #[cfg(test)]
            pub(super) fn example() { let _ = "}"; hidden(); }
            #[cfg(any(test, unix))]
            fn shown() { m!{ inner() } } // Comment.
        }
        #[cfg(all(test, unix))]
        mod more { fn hidden() {} }
        #[cfg(not(test))]
        fn last() {}"#;
    let files = [("a/b.rs", text), ("a/b/tests/c.rs", "fn hidden() {}"), ("a/tests.rs", "fn shown() {}")];
    let code: Vec<String> = parse(files).into_iter().map(|file| file.code).collect();
    let first = "use std::fs;use std::io::self;use std::io::Read;struct A{field:u8}\
        impl A{fn shown(){m!{inner()}}}fn last(){}";
    assert_eq!(code, [first, "", "fn shown(){}"]);
}
