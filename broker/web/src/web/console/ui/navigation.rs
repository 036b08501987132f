//! The links to the console's sections.

use maud::{Html, html};

use crate::service::Action;

struct Section {
    path: &'static str,
    name: &'static str,
    /// An SVG path on a grid of 20 by 20.
    icon: &'static str,
    /// What a user must be permitted in order to see the link.
    needs: Option<Action<'static>>,
}

impl Section {
    const fn new(path: &'static str, name: &'static str, icon: &'static str) -> Self {
        Self { path, name, icon, needs: None }
    }

    const fn needs(self, action: Action<'static>) -> Self {
        Self { needs: Some(action), ..self }
    }
}

const DATA: &[Section] = &[
    Section::new("/", "Overview", "M2 11h3l3-7 4 12 3-7h3"),
    Section::new("/topics", "Topics", "M3 5h14M3 10h9M3 15h12"),
    Section::new("/groups", "Groups", "M3 10h14M7 10V4h10M7 10v6h10"),
    Section::new("/queues", "Queues", "M3 5v10M7 5v10M11 10h7M15 7l3 3-3 3"),
    Section::new("/schedules", "Schedules", "M3 10a7 7 0 1 0 14 0 7 7 0 1 0-14 0M10 6v4l3 2"),
    Section::new("/schemas", "Schemas", "M7 3H5v5l-2 2 2 2v5h2M13 3h2v5l2 2-2 2v5h-2"),
    Section::new("/transactions", "Transactions", "M3 6h14M14 3l3 3-3 3M17 14H3M6 11l-3 3 3 3"),
];

const ADMINISTRATION: &[Section] = &[
    Section::new("/clients", "Clients", "M3 4h14v9H3zM10 13v4M6 17h8"),
    Section::new("/nodes", "Nodes", "M3 3h14v14H3zM3 10h14M6 6.5h1M6 13.5h1")
        .needs(Action::SeeCluster),
    Section::new("/mirrors", "Mirrors", "M10 2v16M7 6l-5 8h5zM13 6l5 8h-5z")
        .needs(Action::SeeCluster),
    Section::new("/quotas", "Quotas", "M4 16a7.5 7.5 0 1 1 12 0M10 12l3-4")
        .needs(Action::SeeQuotas),
    Section::new("/users", "Users", "M7 6a3 3 0 1 0 6 0 3 3 0 1 0-6 0M4 17a6 5 0 0 1 12 0")
        .needs(Action::SeeUsers),
];

/// Renders the links that the user `may` follow. `current` is the path of one of them.
pub(super) fn links(current: &str, may: impl Fn(Action<'static>) -> bool) -> Html {
    html! {
        nav aria-label="Main" {
            @for sections in [DATA, ADMINISTRATION] {
                div { @for it in sections.iter().filter(|it| it.needs.is_none_or(&may)) {
                    a href=(it.path) aria-current=[(it.path == current).then_some("page")] {
                        svg viewBox="0 0 20 20" aria-hidden="true" { path d=(it.icon) {} }
                        (it.name)
                    }
                } }
            }
        }
    }
}
