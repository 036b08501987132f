//! Renders what a mirror's topics lack, before and after a switch.

use highwater_wire::v1;
use maud::{Html, html};

use crate::web::console::ui::parts::{Tone, badge};
use crate::web::console::ui::text::{number, timestamp};

/// The most findings on a page. The CLI shows all of them.
const FINDINGS_MAX: usize = 50;

fn verdict_badge(verdict: &str) -> Html {
    let tone = match verdict {
        "complete" => Tone::Good,
        "incomplete" | "missing" => Tone::Bad,
        "unknown" => Tone::Busy,
        _ => Tone::Neutral,
    };
    badge(tone, verdict)
}

/// `None` means that the verification could not be read.
pub(super) fn section(verification: Option<&v1::MirrorVerification>) -> Html {
    let Some(verification) = verification else {
        return html! { h2 { "Verification " (verdict_badge("unknown")) } p.none { "The topics could not be verified." } };
    };
    let findings = &verification.findings;
    html! {
        h2 { "Verification " (verdict_badge(verification.result_name())) }
        @if let Some(ms) = verification.compared_ms { p.none { "The source was last read at " (timestamp(ms)) "." } }
        @if !findings.is_empty() {
            ul.findings {
                @for it in findings.iter().take(FINDINGS_MAX) { li { (verdict_badge(&it.severity)) " " span { (it.text) } } }
                @if findings.len() > FINDINGS_MAX { li.others { span { "and " (number(findings.len() - FINDINGS_MAX)) " more" } } }
            }
        }
    }
}
