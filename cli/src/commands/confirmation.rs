//! Asks for confirmation before a command destroys something, or previews it.

use std::io::{self, BufRead, IsTerminal, Write};

use highwater_client::escape;
use serde_json::json;

use super::{Session, report};
use crate::failure::Failure;
use crate::output::notice;

impl Session {
    /// Whether [`Self::confirm`] prompts the user.
    pub(super) fn will_ask(&self) -> bool {
        !self.yes && is_interactive()
    }

    /// Fails without `--yes` and a terminal, so that a script fails whatever the cluster's state.
    pub(super) fn check_can_confirm(&self, loss: &str) -> Result<(), Failure> {
        if self.yes || is_interactive() {
            return Ok(());
        }
        let message = format!(
            "nothing was done: this {loss}, and there is no terminal to ask for confirmation"
        );
        Err(Failure::usage(message).hint("add --yes to confirm"))
    }

    /// Asks on the terminal, or with `--yes` only prints `loss`, which completes a sentence that begins
    /// with "This". The prompt names the cluster, because a leftover variable may have selected it.
    pub(super) fn confirm(&self, loss: &str) -> Result<(), Failure> {
        if self.yes {
            // An interrupted command could not report the loss later.
            notice(&format!("this {}", escape::line(loss)));
            return Ok(());
        }
        self.check_can_confirm(loss)?;
        notice(&format!("Cluster: {} ({})", self.profile.servers, self.source));
        let mut stderr = io::stderr();
        write!(stderr, "This {}. Continue? [y/N] ", escape::line(loss))?;
        stderr.flush()?;
        let mut reply = String::new();
        io::stdin().lock().read_line(&mut reply)?;
        match reply.trim() {
            "y" | "Y" | "yes" => Ok(()),
            _ => Err(Failure::error("nothing was done")),
        }
    }

    /// Prints the `effect` of a command, for `--dry-run`.
    pub(super) fn preview(&self, effect: &str) -> Result<(), Failure> {
        let summary = format!("without --dry-run, this {}", escape::line(effect));
        report(self, &json!({"summary": effect}), &summary)
    }
}

fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}
