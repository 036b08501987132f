//! Form fields that keep their input and show a mistake beside its field, and the question before
//! a destructive action.

use std::cell::Cell;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_wire::consent::Consent;
use highwater_wire::v1;
use maud::{Html, Output, ToHtml, html};

use super::layout::Document;
use super::parts;
use crate::web::Web;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The field that a [`Confirmation`] adds, and without which a destructive request only asks.
pub(in crate::web) const CONFIRMED: &str = "confirmed";
/// The hidden field with the loss that a question has shown.
pub(in crate::web) const SHOWN: &str = "shown";

/// Returns the value of [`SHOWN`] for a question about `preview`.
pub(in crate::web) fn shown(preview: &v1::PreviewLossResponse) -> String {
    Consent::to(&preview.clone().into()).to_string()
}

/// Returns true unless `fields` answer a question that has shown the `current` loss.
pub(in crate::web) fn is_outdated(fields: &Parameters, current: &v1::PreviewLossResponse) -> bool {
    let covers = |consent: Consent| consent.covers(&current.clone().into());
    !fields.text(SHOWN).and_then(Consent::parse).is_some_and(covers)
}
/// The field that [`Form::initial`] adds.
pub(in crate::web) const INITIAL: &str = "initial";

impl Web {
    /// Reads the fields of a form that makes a change.
    pub(in crate::web) async fn read_form(
        &self,
        request: Request,
        known: &[&str],
    ) -> Result<Parameters, HttpError> {
        self.check_writable()?;
        Parameters::read(&self.read_body(request.into_body()).await?.bytes, known)
    }
}

/// The state of a form: blank by default, or as it was submitted.
///
/// Render its fields, and then [`Form::alert`], which shows an error that no field has shown.
#[derive(Default)]
pub(in crate::web) struct Form<'a> {
    submitted: Option<&'a Parameters>,
    error: Option<&'a HttpError>,
    is_error_shown: Cell<bool>,
}

impl<'a> Form<'a> {
    /// A form that was submitted with `fields`, and rejected if there is an `error`.
    pub(in crate::web) fn submitted(fields: &'a Parameters, error: Option<&'a HttpError>) -> Self {
        Self { submitted: Some(fields), error, is_error_shown: Cell::new(false) }
    }

    pub(in crate::web) fn is_rejected(&self) -> bool {
        self.error.is_some()
    }

    /// Responds with the page that holds this form, and with the status of its error.
    pub(in crate::web) fn respond(&self, page: Document) -> Response {
        (self.error.map_or(StatusCode::OK, HttpError::status), page).into_response()
    }

    /// A single line of text.
    pub(in crate::web) fn text(&'a self, name: &'a str, label: &'a str) -> Field<'a> {
        let (default, hint, placeholder, argument) = ("", "", "", name);
        let (form, control, is_required) = (self, Control::Input("text"), false);
        Field { form, name, label, control, default, hint, placeholder, argument, is_required }
    }

    /// A password, which is never sent back. `autocomplete` tells a password manager its purpose.
    pub(in crate::web) fn password(
        &'a self,
        name: &'a str,
        label: &'a str,
        autocomplete: &'a str,
    ) -> Field<'a> {
        Field { control: Control::Password { autocomplete }, ..self.text(name, label) }
    }

    /// A choice among `options`, each a value and its label.
    pub(in crate::web) fn select(
        &'a self,
        name: &'a str,
        label: &'a str,
        options: &'a [(&'a str, &'a str)],
    ) -> Field<'a> {
        Field { control: Control::Select(options), ..self.text(name, label) }
    }

    /// A checkbox, which submits `true`.
    pub(in crate::web) fn checkbox(&self, name: &str, label: &str) -> Html {
        let is_checked = self.submitted.and_then(|fields| fields.text(name)) == Some("true");
        html! { label.check { input type="checkbox" name=(name) value="true" checked[is_checked]; (label) } }
    }

    /// Records the values with which the form was first shown. A handler that changes only what the
    /// user has edited does not undo a change that was made while the form was open.
    pub(in crate::web) fn initial<'n>(
        &self,
        values: impl Iterator<Item = (&'n str, String)>,
    ) -> Html {
        let encode =
            || form_urlencoded::Serializer::new(String::new()).extend_pairs(values).finish();
        let submitted = self.submitted.and_then(|fields| fields.text(INITIAL));
        html! { input type="hidden" name=(INITIAL) value=(submitted.map_or_else(encode, str::to_owned)); }
    }

    /// Renders the error, unless a field has.
    pub(in crate::web) fn alert(&self) -> Html {
        let error = self.error.filter(|_| !self.is_error_shown.replace(true));
        html! { @if let Some(error) = error { (parts::alert(error)) } }
    }
}

enum Control<'a> {
    Input(&'static str),
    /// A time, which the browser interprets in the zone that the user has chosen.
    Time,
    /// Text that the browser may fill in, with the name of its purpose.
    Known(&'a str),
    Password {
        autocomplete: &'a str,
    },
    Lines(u8),
    Select(&'a [(&'a str, &'a str)]),
}

/// A labelled control.
pub(in crate::web) struct Field<'a> {
    form: &'a Form<'a>,
    name: &'a str,
    label: &'a str,
    control: Control<'a>,
    default: &'a str,
    hint: &'a str,
    placeholder: &'a str,
    argument: &'a str,
    is_required: bool,
}

impl<'a> Field<'a> {
    /// Sets the value that the field has until the form is submitted.
    pub(in crate::web) fn value(self, default: &'a str) -> Self {
        Self { default, ..self }
    }

    pub(in crate::web) fn hint(self, hint: &'a str) -> Self {
        Self { hint, ..self }
    }

    pub(in crate::web) fn placeholder(self, placeholder: &'a str) -> Self {
        Self { placeholder, ..self }
    }

    pub(in crate::web) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Also shows the errors that the service reports for `argument`.
    pub(in crate::web) fn argument(self, argument: &'a str) -> Self {
        Self { argument, ..self }
    }

    pub(in crate::web) fn autocomplete(self, purpose: &'a str) -> Self {
        Self { control: Control::Known(purpose), ..self }
    }

    pub(in crate::web) fn lines(self, lines: u8) -> Self {
        Self { control: Control::Lines(lines), ..self }
    }

    pub(in crate::web) fn search(self) -> Self {
        Self { control: Control::Input("search"), ..self }
    }

    /// Adds the hidden field `zone`: the minutes by which the user's time is ahead of UTC.
    pub(in crate::web) fn time(self) -> Self {
        Self { control: Control::Time, ..self }
    }

    /// Returns this field's error, without the name of the argument.
    fn mistake(&self) -> Option<&str> {
        let error = self.form.error?;
        let field = error.field().filter(|field| [self.name, self.argument].contains(field))?;
        self.form.is_error_shown.set(true);
        let why = error.detail.strip_prefix(field).and_then(|rest| rest.strip_prefix(": "));
        Some(why.unwrap_or(&error.detail))
    }
}

impl ToHtml for Field<'_> {
    fn append_html_to(&self, output: &mut Output) {
        let Self { name, is_required, .. } = *self;
        let submitted = self.form.submitted.and_then(|fields| fields.text(name));
        let value = submitted.unwrap_or(self.default);
        let mistake = self.mistake();
        let (id, note_id) = (format!("field-{name}"), format!("note-{name}"));
        let note = (mistake.is_some() || !self.hint.is_empty()).then_some(&note_id);
        let (is_invalid, invalid) = (mistake.is_some(), mistake.map(|_| "true"));
        let placeholder = Some(self.placeholder).filter(|text| !text.is_empty());
        let input = |kind: &str, value: Option<&str>, autocomplete: &str| {
            html! {
                input id=(id) type=(kind) name=(name) value=[value] placeholder=[placeholder]
                    autocomplete=(autocomplete) autocapitalize="off" spellcheck="false"
                    data-time[matches!(self.control, Control::Time)] required[is_required]
                    aria-invalid=[invalid] aria-describedby=[note] autofocus[is_invalid];
            }
        };
        output.push(html! {
            div.field {
                label for=(id) { (self.label) }
                @match self.control {
                    Control::Input(kind) => (input(kind, Some(value), "off")),
                    Control::Known(purpose) => (input("text", Some(value), purpose)),
                    Control::Time => {
                        (input("text", Some(value), "off"))
                        input type="hidden" name="zone" value="0";
                    }
                    Control::Password { autocomplete } => (input("password", None, autocomplete)),
                    // A browser drops the first line break in a text area.
                    Control::Lines(lines) => textarea id=(id) name=(name) rows=(lines)
                        placeholder=[placeholder] spellcheck="false" required[is_required]
                        aria-invalid=[invalid] aria-describedby=[note] autofocus[is_invalid] {
                        "\n" (value)
                    },
                    Control::Select(options) => select id=(id) name=(name) aria-invalid=[invalid]
                        aria-describedby=[note] autofocus[is_invalid] {
                        @for (option, label) in options {
                            option value=(option) selected[*option == value] { (label) }
                        }
                    },
                }
                @if note.is_some() {
                    small id=(note_id) {
                        @if let Some(why) = mistake { strong.mistake role="alert" { (why) } " " }
                        (self.hint)
                    }
                }
            }
        });
    }
}

/// The question before a change that may destroy data.
pub(in crate::web) struct Confirmation<'a> {
    /// What will happen, and what will be lost.
    pub(in crate::web) effect: Html,
    pub(in crate::web) is_destructive: bool,
    /// Where the answer is posted, and with which hidden fields.
    pub(in crate::web) action: &'a str,
    pub(in crate::web) fields: &'a [(&'a str, &'a str)],
    pub(in crate::web) button: &'a str,
    /// The page to return to.
    pub(in crate::web) cancel: &'a str,
}

pub(in crate::web) fn confirm(question: &Confirmation<'_>) -> Html {
    html! {
        div.notice .bad[question.is_destructive] role="status" { (question.effect) }
        form method="post" action=(question.action) {
            @for (name, value) in question.fields { input type="hidden" name=(name) value=(value); }
            div.actions {
                button.danger[question.is_destructive] { (question.button) }
                a.button href=(question.cancel) { "Go back" }
            }
        }
    }
}
