//! Imports run one way. Test code is exempt.

use syn::visit::{self, Visit};
use syn::{ItemMod, ItemUse, UseTree};

use super::read_files;

/// Modules and the order of their children. A child must not import a later one.
const LAYERS: &[(&str, &str)] = &[
    (
        "crate",
        "time sorted value member wire protocol node connector follower daemon cli",
    ),
    (
        "crate::protocol",
        "accrual table common context coordinates queries keyring events gossip metadata probe \
         watch membership sync lifecycle dispatch view",
    ),
    (
        "crate::node",
        "error net crypto discovery snapshot events queries options driver api",
    ),
    (
        "crate::daemon::locks",
        "lease table group error pin format message transport store voter gateway tcp service",
    ),
    (
        "crate::daemon::http",
        "state routes status compat router server",
    ),
];

/// Libraries, and the only module that may use each.
const CONFINED: &[(&str, &str)] = &[
    ("bincode", "crate::wire"),
    ("metrics", "crate::daemon::telemetry"),
    ("openraft", "crate::daemon::locks"),
];

/// Collects the paths that a module names, with `self` and `super` resolved.
struct Imports {
    module: Vec<String>,
    paths: Vec<String>,
}

impl Imports {
    fn add(&mut self, path: &[String]) {
        let parents = path.iter().take_while(|name| *name == "super").count();
        let absolute = match (path[0].as_str(), parents) {
            ("self", _) => [&self.module, &path[1..]].concat(),
            (_, 0) => path.to_vec(),
            _ => [
                &self.module[..self.module.len() - parents],
                &path[parents..],
            ]
            .concat(),
        };
        self.paths.push(absolute.join("::"));
    }

    fn add_tree(&mut self, prefix: &[String], tree: &UseTree) {
        let with = |name: &syn::Ident| [prefix, &[name.to_string()]].concat();
        match tree {
            UseTree::Path(path) => self.add_tree(&with(&path.ident), &path.tree),
            UseTree::Group(group) => group
                .items
                .iter()
                .for_each(|item| self.add_tree(prefix, item)),
            UseTree::Name(name) => self.add(&with(&name.ident)),
            UseTree::Rename(rename) => self.add(&with(&rename.ident)),
            UseTree::Glob(_) => self.add(prefix),
        }
    }
}

impl Visit<'_> for Imports {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if item.ident != "tests" {
            self.module.push(item.ident.to_string());
            visit::visit_item_mod(self, item);
            self.module.pop();
        }
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        self.add_tree(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let names: Vec<_> = path
            .segments
            .iter()
            .map(|part| part.ident.to_string())
            .collect();
        if names.len() > 1 {
            self.add(&names);
        }
        visit::visit_path(self, path);
    }
}

fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn is_forbidden(module: &str, import: &str) -> bool {
    let upward = LAYERS.iter().any(|(parent, children)| {
        let rank = |path| {
            children
                .split_whitespace()
                .position(|child| is_within(path, &format!("{parent}::{child}")))
        };
        rank(module).is_some_and(|own| rank(import) > Some(own))
    });
    upward
        || CONFINED
            .iter()
            .any(|(library, owner)| is_within(import, library) && !is_within(module, owner))
}

fn forbidden_imports(file: &str, text: &str) -> Vec<String> {
    let module = file
        .replacen("src", "crate", 1)
        .replace(".rs", "")
        .replace('/', "::");
    let mut imports = Imports {
        module: module.split("::").map(str::to_owned).collect(),
        paths: Vec::new(),
    };
    imports.visit_file(&syn::parse_file(text).expect("valid Rust"));
    imports.paths.retain(|import| is_forbidden(&module, import));
    imports.paths
}

#[test]
fn imports_follow_the_layers() {
    let mut sources = read_files("src/", ".rs");
    sources.retain(|file, _| !file.contains("/tests") && !file.ends_with("/testing.rs"));
    for (parent, children) in LAYERS {
        let dir = parent.replace("crate", "src").replace("::", "/");
        for child in children.split_whitespace() {
            assert!(
                sources.contains_key(&format!("{dir}/{child}.rs")),
                "no module {parent}::{child}"
            );
        }
    }
    let violations: Vec<_> = sources
        .iter()
        .map(|(file, text)| (file, forbidden_imports(file, text)))
        .filter(|(_, imports)| !imports.is_empty())
        .collect();
    assert!(violations.is_empty(), "forbidden imports: {violations:#?}");
}

#[test]
fn forbidden_imports_are_found() {
    let text = "
        use crate::{member::Status, node::{Options as NodeOptions}};
        use super::super::{context::Context, membership::*};
        fn f() { bincode::encode(); metrics::counter!(); } // crate::cli
        mod inner { use super::super::super::sync; }
        mod tests { use crate::daemon; }
    ";
    assert_eq!(
        forbidden_imports("src/protocol/probe/ping.rs", text),
        [
            "crate::node::Options",
            "crate::protocol::membership",
            "bincode::encode",
            "metrics::counter",
            "crate::protocol::sync"
        ]
    );
}
