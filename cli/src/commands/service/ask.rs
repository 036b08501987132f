//! `service ask`: sends a request to a service and prints the responses.

use std::time::Duration;

use futures::StreamExt;
use highwater_client::ask::{AskError, Payload};
use highwater_client::bounded;
use highwater_client::reason;

use crate::args::Ask;
use crate::commands::Session;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format};
use crate::shapes::AnswerShape;

/// The size limit of standard input, in MiB. The broker enforces its own, lower limit.
const QUESTION_MIB_MAX: u32 = 16;

pub(super) async fn run(session: &Session, ask: Ask) -> Result<(), Failure> {
    let Ask { name, question, all, idempotent, out } = ask;
    let format = session.format(out);
    let question = match question {
        Some(question) => question.into_bytes(),
        None => bounded::read(std::io::stdin(), QUESTION_MIB_MAX)
            .map_err(|error| Failure::usage(format!("standard input: {error}")))?,
    };
    let failed = |error: AskError| failed(&name, session.timeout, error);
    let mut service = session.connect().await?.service(&name).timeout(session.timeout);
    if idempotent {
        service = service.idempotent();
    }
    if !all {
        return print(format, &service.ask_raw(question).await.map_err(failed)?);
    }
    let mut answers = service.ask_all_raw(question).await.map_err(failed)?;
    let mut last = Ok(());
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(answer) => print(format, &answer)?,
            // Keep printing the responses of the other instances.
            Err(error) => {
                output::notice(&error.to_string());
                last = Err(failed(error));
            }
        }
    }
    match answers.silent() {
        [] => last,
        silent => {
            let what = format!("no response in time from: {}", silent.join(", "));
            Err(Failure::new(Exit::TimedOut, what).context(&format!("calling service '{name}'")))
        }
    }
}

/// Prints a response. The table format prints only the value, ending with a newline.
fn print(format: Format, answer: &Payload) -> Result<(), Failure> {
    match format {
        Format::Table => {
            let mut text = String::from_utf8_lossy(&answer.value).into_owned();
            if !text.ends_with('\n') {
                text.push('\n');
            }
            output::print(&text)
        }
        format => output::show(format, &AnswerShape::from(answer), |_| String::new()),
    }
}

fn failed(name: &str, timeout: Duration, error: AskError) -> Failure {
    let late = format!("the timeout was {timeout:?}; try a longer --timeout");
    Failure::from(error)
        .mend_if(reason::DEADLINE_EXCEEDED, &late)
        .context(&format!("calling service '{name}'"))
}
