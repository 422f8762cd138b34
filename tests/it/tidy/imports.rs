//! Imports run one way. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use syn::visit::Visit;
use syn::{ItemMod, ItemUse, UseTree, visit};

use super::{Files, read_files};

/// Modules and the order of all their children. A child must not import a later one.
type Layers = &'static [(&'static str, &'static str)];

const LAYERS: Layers = &[
    (
        "crate",
        "time util member discovery wire protocol api system node json telemetry store embedded \
         connector follower daemon cli internals",
    ),
    (
        "crate::protocol",
        "limits config stats table common interface context coordinates queries keyring events gossip metadata probe \
         watch membership sync lifecycle dispatch view internals",
    ),
    (
        "crate::node",
        "error clock net crypto seeds snapshot events queries options last_run driver api internals",
    ),
    (
        "crate::daemon",
        "build os logging credentials handlers services dns settings locks diagnostics http alerts consul loader router agent",
    ),
    (
        "crate::daemon::locks",
        "lease timing table group error pin format message fuzz transport store voter gateway service election",
    ),
    (
        "crate::daemon::http",
        "error budgets render extract openapi page state caller access agent server middleware route routes status",
    ),
];

/// The same for the simulator's swarm.
const SWARM_LAYERS: Layers = &[
    ("crate::swarm", "plan coverage checks execution shrink"),
    (
        "crate::swarm::plan",
        "fault metadata events key_changes operations script phrase grammar workloads random_faults \
         crash_loop turnover storage outages sites draw",
    ),
    (
        "crate::swarm::checks",
        "failure history liveness verdicts answers delivery claims idempotency catalog checkpoints \
         queries subscribers",
    ),
    (
        "crate::swarm::execution",
        "run inject fleet application steps agenda heal requests trials snapshot phases",
    ),
];

/// Libraries, and the only module that may use each.
const CONFINED: &[(&str, &str)] = &[
    ("bincode", "crate::wire"),
    ("metrics", "crate::telemetry"),
    ("openraft", "crate::daemon::locks"),
];

/// The modules of a crate, with the paths that they name. All paths start at `crate` or at a name
/// in the module's scope: `self` and `super` are resolved.
#[derive(Default)]
struct Imports {
    /// The module being visited.
    current: Vec<String>,
    paths: BTreeMap<String, Vec<String>>,
    /// The target of each name that a `use` binds, such as `crate::a::B` for `crate::B`.
    aliases: BTreeMap<String, String>,
}

impl Imports {
    fn of(sources: &Files) -> Self {
        let mut imports = Imports::default();
        for (file, text) in sources {
            let module = file.replacen("src", "crate", 1).replace(".rs", "");
            let names = module.split('/').filter(|name| *name != "lib");
            imports.current = names.map(str::to_owned).collect();
            imports.paths.entry(imports.current.join("::")).or_default();
            imports.visit_file(&syn::parse_file(text).expect("valid Rust"));
        }
        imports
    }

    fn add(&mut self, path: &[String]) -> String {
        let parents = path.iter().take_while(|name| *name == "super").count();
        let module = &self.current[..self.current.len() - parents];
        let mut names = match (path[0].as_str(), parents) {
            ("self", _) | (_, 1..) => [module, &path[parents..]].concat(),
            _ => path.to_vec(),
        };
        names.retain(|name| name != "self");
        let paths = self.paths.entry(self.current.join("::")).or_default();
        paths.push(names.join("::"));
        names.join("::")
    }

    fn add_tree(&mut self, prefix: &[String], tree: &UseTree) {
        let with = |name: &syn::Ident| [prefix, &[name.to_string()]].concat();
        let (target, name) = match tree {
            UseTree::Path(path) => return self.add_tree(&with(&path.ident), &path.tree),
            UseTree::Group(group) => {
                let items = group.items.iter();
                return items.for_each(|item| self.add_tree(prefix, item));
            }
            UseTree::Glob(_) => return drop(self.add(&[prefix, &["*".into()]].concat())),
            UseTree::Name(name) => (self.add(&with(&name.ident)), None),
            UseTree::Rename(it) => (self.add(&with(&it.ident)), Some(it.rename.to_string())),
        };
        let name = name.as_deref().or(target.rsplit("::").next());
        let alias = format!("{}::{}", self.current.join("::"), name.unwrap_or_default());
        // A module imports everything from its child `internals`.
        self.aliases
            .insert(alias.replace("::internals::", "::"), target);
    }

    /// Follows imports and re-exports from `path`, as written in `module`, to its definition.
    /// Returns every step, because each is a dependency.
    fn resolve(&self, module: &str, path: &str) -> Vec<String> {
        let first = format!("{module}::{}", path.split("::").next().unwrap_or_default());
        let is_local = self.paths.contains_key(&first) || self.aliases.contains_key(&first);
        let mut steps = vec![match is_local {
            true => format!("{module}::{path}"),
            false => path.to_owned(),
        }];
        while let Some(next) = steps.last().and_then(|last| self.follow(last)) {
            if steps.contains(&next) {
                break;
            }
            steps.push(next);
        }
        steps
    }

    /// Replaces the first alias in `path` by its target.
    fn follow(&self, path: &str) -> Option<String> {
        let ends = path.match_indices("::").map(|(end, _)| end);
        let mut prefixes = ends.chain([path.len()]).map(|end| &path[..end]);
        let alias = prefixes.find(|it| !self.paths.contains_key(*it))?;
        let (target, (module, _)) = (self.aliases.get(alias)?, alias.rsplit_once("::")?);
        let rest = &path[alias.len()..];
        let child = format!("{module}::{}", target.split("::").next()?);
        Some(match self.paths.contains_key(&child) {
            true => format!("{module}::{target}{rest}"),
            false => format!("{target}{rest}"),
        })
    }

    /// Returns each forbidden import as `MODULE -> PATH`.
    fn forbidden(&self) -> Vec<String> {
        let of_module = |(module, paths): (&String, &Vec<String>)| {
            let check = |path: &String| {
                let mut steps = self.resolve(module, path).into_iter();
                steps.find(|step| is_forbidden(module, step))
            };
            let found = paths.iter().filter_map(check);
            found
                .map(|it| format!("{module} -> {it}"))
                .collect::<Vec<_>>()
        };
        self.paths.iter().flat_map(of_module).collect()
    }

    /// The module that defines `path`, as written in `module`.
    fn definer(&self, module: &str, path: &str) -> Option<&str> {
        let mut path = self.resolve(module, path).pop()?;
        loop {
            if let Some((definer, _)) = self.paths.get_key_value(&path) {
                return Some(definer);
            }
            path.truncate(path.rfind("::")?);
        }
    }

    /// The imports that lie on a circle, or between two. Imports from an enclosing module do not count.
    fn circles(&self) -> Vec<String> {
        let mut edges = BTreeSet::new();
        for (module, paths) in &self.paths {
            let definers = paths.iter().filter_map(|path| self.definer(module, path));
            let others = definers.filter(|definer| !is_within(module, definer));
            edges.extend(others.map(|definer| (module.as_str(), definer)));
        }

        // An import on a circle follows another import, and precedes one.
        loop {
            let (importers, imported): (BTreeSet<_>, BTreeSet<_>) = edges.iter().copied().unzip();
            let before = edges.len();
            edges.retain(|(from, to)| imported.contains(from) && importers.contains(to));
            if edges.len() == before {
                break;
            }
        }
        Vec::from_iter(edges.iter().map(|(from, to)| format!("{from} -> {to}")))
    }
}

impl Visit<'_> for Imports {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if item.ident != "tests" {
            self.current.push(item.ident.to_string());
            visit::visit_item_mod(self, item);
            self.current.pop();
        }
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        self.add_tree(&[], &item.tree);
    }

    /// `pub(in PATH)` is not an import.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}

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
    let upward = LAYERS.iter().chain(SWARM_LAYERS).any(|(parent, children)| {
        let rank = |path: &str| {
            let below = path.strip_prefix(parent)?.strip_prefix("::")?;
            children
                .split(' ')
                .position(|child| is_within(below, child))
        };
        // A glob of the parent would bring in its re-exports unseen.
        rank(module).is_some_and(|own| rank(import) > Some(own) || import == format!("{parent}::*"))
    });
    upward
        || CONFINED
            .iter()
            .any(|(library, owner)| is_within(import, library) && !is_within(module, owner))
}

/// The imports of the production code. Parsing takes seconds, so the tests share the result.
static PRODUCTION: LazyLock<Imports> = LazyLock::new(|| {
    support::cpu::background();
    let mut sources = read_files("src/", ".rs");
    sources.retain(|file, _| !file.contains("/tests") && !file.ends_with("/testing.rs"));
    sources.remove("src/main.rs");
    Imports::of(&sources)
});

#[test]
fn imports_follow_the_layers() {
    let violations = PRODUCTION.forbidden();
    assert!(violations.is_empty(), "forbidden imports: {violations:#?}");
}

#[test]
fn no_files_import_each_other() {
    let circles = PRODUCTION.circles();
    assert!(circles.is_empty(), "circular imports: {circles:#?}");
}

#[test]
fn the_swarm_follows_its_layers() {
    let files = read_files("simulations/src/swarm/", ".rs").into_iter();
    let sources =
        Files::from_iter(files.map(|(file, text)| (file.replacen("simulations/", "", 1), text)));
    let imports = Imports::of(&sources);

    for (parent, children) in SWARM_LAYERS {
        let child =
            |module: &String| Some(module.strip_prefix(parent)?.strip_prefix("::")?.to_owned());
        let mut found = Vec::from_iter(imports.paths.keys().filter_map(child));
        found.retain(|child| !child.contains("::"));

        let mut listed = Vec::from_iter(children.split_whitespace());
        listed.sort_unstable();
        assert_eq!(found, listed, "the children of {parent}");
    }

    let violations = imports.forbidden();
    assert!(violations.is_empty(), "forbidden imports: {violations:#?}");
}

/// A module that its row omits would be unchecked.
#[test]
fn layers_list_every_child_module() {
    let modules = &PRODUCTION.paths;
    for (parent, children) in LAYERS {
        let mut listed: Vec<_> = children.split_whitespace().collect();
        listed.sort_unstable();
        let found: Vec<_> = modules
            .keys()
            .filter_map(|module| module.rsplit_once("::"))
            .filter_map(|(owner, child)| (owner == *parent).then_some(child))
            .collect();
        assert_eq!(listed, found, "update the row of {parent} in LAYERS");
    }
}

fn imports_in(files: &[(&str, &str)]) -> Imports {
    let owned = |&(file, text): &(&str, &str)| (file.to_owned(), text.to_owned());
    Imports::of(&files.iter().map(owned).collect())
}

fn forbidden_in(files: &[(&str, &str)]) -> Vec<String> {
    imports_in(files).forbidden()
}

#[test]
fn a_circle_is_found_behind_a_re_export() {
    let imports = imports_in(&[
        ("src/lib.rs", ""),
        ("src/top.rs", "pub use self::rows::Order; struct Model;"),
        ("src/top/actions.rs", "use super::{Model, Order};"),
        ("src/top/rows.rs", "use super::actions::Move;"),
        ("src/top/view.rs", "use super::rows::Row;"),
    ]);
    assert_eq!(
        imports.circles(),
        [
            "crate::top::actions -> crate::top::rows",
            "crate::top::rows -> crate::top::actions"
        ]
    );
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
        forbidden_in(&[("src/protocol/probe/ping.rs", text)]),
        [
            "crate::protocol::probe::ping -> crate::node::Options",
            "crate::protocol::probe::ping -> crate::protocol::membership::*",
            "crate::protocol::probe::ping -> bincode::encode",
            "crate::protocol::probe::ping -> metrics::counter",
            "crate::protocol::probe::ping::inner -> crate::protocol::sync"
        ]
    );
}

#[test]
fn re_exports_do_not_hide_upward_imports() {
    let parent = "pub use self::{agent::run as start, os::Child}; pub use http::State;";
    let dns = "
        use super::{Child, start, *};
        use crate::daemon::{self};
        fn f() { daemon::State::new(); }
    ";
    assert_eq!(
        forbidden_in(&[
            ("src/lib.rs", ""),
            ("src/daemon.rs", parent),
            ("src/daemon/http.rs", ""),
            ("src/daemon/dns.rs", dns),
        ]),
        [
            "crate::daemon::dns -> crate::daemon::agent::run",
            "crate::daemon::dns -> crate::daemon::*",
            "crate::daemon::dns -> crate::daemon::http::State::new"
        ]
    );
}
