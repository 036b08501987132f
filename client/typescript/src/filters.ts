// Compares queue filters by their syntax.
//
// A narrowing that is taken for a widening would discard jobs. So this parses only what it reads
// exactly as the broker does, and does not compare the rest, such as pasted JSON.

const SPACE = String.raw`[ \t\r\n]`;
const ESCAPE = String.raw`\\["\\/bfnrtu]`;
// The broker also ends a string at a typographic quote.
const QUOTED = `"(?:[^"“”„\\\\]|${ESCAPE})*"|'(?:[^'‘’\\\\]|${ESCAPE})*'`;
const NAME = `(?!["“”„'‘’])[^\\s\\x85\\\\=!<>~]+`;
const WORD = `(?!["“”„'‘’=!<>~{[])[^\\s\\x85\\\\]+`;
const TERM = new RegExp(
  `^(?:key|(?<type>type)|header\\.(?<header>${QUOTED}|${NAME}))` +
    `${SPACE}*(?<operator>!?~|[!=<>]?=|[<>])${SPACE}*(?<value>${QUOTED}|${WORD})` +
    `(?:${SPACE}+(?:(?<or>[Oo][Rr]|\\|\\|)|[Aa][Nn][Dd]|&&)${SPACE}+|${SPACE}+|$)`,
);
const OUTER_SPACE = new RegExp(`^${SPACE}+|${SPACE}+$`, "g");

/** Returns whether `wide` is certain to match every event that `narrow` matches. */
export function covers(wide: string, narrow: string): boolean {
  wide = wide.replace(OUTER_SPACE, "");
  narrow = narrow.replace(OUTER_SPACE, "");
  if (wide === "" || wide === narrow) return true;
  const wideClauses = parse(wide);
  const narrowClauses = parse(narrow);
  if (!wideClauses || !narrowClauses) return false;
  return narrowClauses.every((clause) =>
    wideClauses.some((terms) => terms.every((term) => clause.includes(term))),
  );
}

/** Returns the terms of each clause, unless the text is not understood. */
function parse(text: string): string[][] | undefined {
  let clause: string[] = [];
  const clauses = [clause];
  while (text) {
    const term = TERM.exec(text);
    if (!term?.groups) return undefined;
    const { type, header, operator = "", value = "", or } = term.groups;
    const field = type ? "ce_type" : header && unquote(header);
    // `<5` compares numbers, and `<"5"` compares bytes.
    const operand = /[<>]/.test(operator) ? value : unquote(value);
    clause.push(JSON.stringify([field, operator.replace("==", "="), operand]));
    if (or) clauses.push((clause = []));
    text = text.slice(term[0].length);
  }
  return clauses;
}

function unquote(text: string): string {
  return /^["']/.test(text) ? text.slice(1, -1) : text;
}
