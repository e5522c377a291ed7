// The language of the search field: terms, the operators between them, and notes on how doubtful ones were read.

import { comparison } from "./comparisons.js";
import { fieldAt, isTemporal, labelOf, parsePath, pathText } from "./fields.js";
import { isLevelName, levelNamed } from "./levels.js";
import { messageFields } from "./roles.js";
import { anyOf, containsAnywhere, fieldsIn } from "./text_search.js";
import { parseClockText } from "./times.js";
import { alternativesOf, isQuoted, partsOf, termsOf, unquoted } from "./tokens.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {{ text: string, isForEmptyResult?: boolean }} Note
 * @typedef {{ parts: string[], field: string | null }} Word A text that matching rows have, in one field or in any.
 * @typedef {{ fields: Field[], scope: import("./text_search.js").Scope, notes: Note[], words: Word[] }} Context
 * @typedef {object} Group The terms of the search, or of one pair of parentheses.
 * @property {string[][]} all Each of these lists has to have a condition that holds.
 * @property {string} prefix The field and the operator before the parenthesis, as in `method:(GET OR POST)`.
 * @property {boolean} isNegated
 * @property {{ isAlternative?: boolean, isNegated?: boolean }} next What the operators before the next term say.
 */

const OPERATOR = /^(!=|>=|<=|==|=~|[=<>:])(.+)$/s;
const NEGATION = /^(-(?=[^-])|!(?=[^!=]))/;

/**
 * Translates a search. All conditions have to hold.
 * @param {string} search
 * @param {Field[]} fields
 * @param {import("./text_search.js").Scope} scope
 * @returns {{ conditions: string[], notes: Note[], words: Word[] }}
 */
export function translate(search, fields, scope) {
  /** @type {Context} */
  const context = { fields, scope, notes: [], words: [] };
  const terms = withOperators(termsOf(search), context);
  const isBalanced = terms.reduce((depth, term) => depth + depthOf(term), 0) === 0;
  const hasOperators = terms.some(
    (term) => /^(OR|AND|NOT)$/.test(term) || (isBalanced && /^[-!]\(/.test(term) && depthOf(term) > 0),
  );
  /** @type {Group[]} */
  const open = [{ all: [], prefix: "", isNegated: false, next: {} }];
  for (const [at, term] of terms.entries()) {
    const { next } = open[0];
    if (at > 0 && at < terms.length - 1 && (term === "OR" || term === "AND")) {
      next.isAlternative = term === "OR";
    } else if (term === "NOT" && at < terms.length - 1) {
      next.isNegated = !next.isNegated;
    } else {
      addTerm(open, openGroups(open, term, hasOperators, fields), context);
    }
  }
  if (open.length > 1) {
    throw new Error("a parenthesis is not closed. To search for one, put its term in quotes");
  }
  return { conditions: open[0].all.map(anyOf), notes: context.notes, words: context.words };
}

/**
 * Writes the operators in upper case. `or`, `and` and `not` are also words of messages, so they count only beside a field.
 * @param {string[]} terms
 * @param {Context} context
 */
function withOperators(terms, { fields, notes }) {
  /** @param {string | undefined} term */
  const namesField = (term) => {
    const { path, operator } = splitTerm(term?.replace(/^[-!(]+/, "") ?? "");
    return Boolean(operator && (fieldAt(fields, path) || isLevelName({ name: labelOf(path), kind: "text" })));
  };
  let depthInField = 0;
  const read = terms.map((term, at) => {
    depthInField = depthInField > 0 || namesField(term) ? depthInField + depthOf(term) : 0;
    const neighbours = /^not$/i.test(term) ? [terms[at + 1]] : [terms[at - 1], terms[at + 1]];
    if (term === "NOT" && /^[A-Z]+$/.test(terms[at + 1] ?? "")) {
      notes.push({ text: `NOT ${terms[at + 1]} excludes that word. To find both, put them in quotes.` });
    }
    if (/^(or|and|not)$/i.test(term) && (depthInField > 0 || neighbours.some(namesField))) {
      if (term === "not") {
        notes.push({ text: `not excludes ${terms[at + 1]}. To find the word, put it in quotes.` });
      }
      return term.toUpperCase();
    }
    if (/^(or|and)$/.test(term) && neighbours.every(Boolean)) {
      notes.push({ text: `${term} is searched as a word. As an operator, write ${term.toUpperCase()}.` });
    }
    return term === "||" ? "OR" : term === "&&" ? "AND" : term;
  });
  if (read.includes("OR") && read.includes("AND") && !read.some(depthOf)) {
    notes.push({ text: "a AND b OR c is read as a AND (b OR c). Parentheses change that." });
  }
  return read;
}

/**
 * Returns how many parentheses a term opens, less those that it closes.
 * @param {string} term
 */
function depthOf(term) {
  const bare = term.replaceAll(/"[^"]*"?|'[^']*'/g, "");
  return bare.split("(").length - bare.split(")").length;
}

/**
 * Opens the groups at the start of a term, and returns its rest. Without an operator, `(none)` is text.
 * @param {Group[]} open The innermost comes first.
 * @param {string} term
 * @param {boolean} hasOperators
 * @param {Field[]} fields
 * @returns {string}
 */
function openGroups(open, term, hasOperators, fields) {
  const bare = term.replace(NEGATION, "");
  const { path, operator, value } = splitTerm(bare);
  const isOfField = value.startsWith("(") && depthOf(value) > 0 && (hasOperators || fieldAt(fields, path));
  if (!isOfField && !(hasOperators && bare.startsWith("("))) {
    return term;
  }
  const prefix = isOfField ? pathText(path) + operator.replace("!=", "=") : open[0].prefix;
  const isNegated = (bare !== term) !== (Boolean(isOfField) && operator === "!=");
  open.unshift({ all: [], prefix, isNegated: isNegated !== Boolean(open[0].next.isNegated), next: {} });
  return openGroups(open, (isOfField ? value : bare).slice(1), hasOperators, fields);
}

/**
 * Adds a term to the innermost group, and closes the groups that end with it.
 * @param {Group[]} open
 * @param {string} term
 * @param {Context} context
 */
function addTerm(open, term, context) {
  let [text, closed] = [term, 0];
  while (closed < open.length - 1 && text.endsWith(")") && depthOf(text) < 0) {
    [text, closed] = [text.slice(0, -1), closed + 1];
  }
  if (text) {
    const bare = text.replace(NEGATION, "");
    if (/^-\d/.test(text)) {
      context.notes.push({ text: `${text} excludes the rows with ${bare}. To find it, write "${text}".` });
    }
    const isNegated = (bare !== text) !== Boolean(open[0].next.isNegated);
    const isExcluded = open.reduce((is, group) => is !== group.isNegated, isNegated);
    add(open[0], conditionOf(open[0].prefix + bare, isExcluded ? { ...context, words: [] } : context), isNegated);
  }
  for (const [at, group] of open.slice(0, closed).entries()) {
    add(open[at + 1], `(${group.all.map(anyOf).join(" AND ") || "true"})`, group.isNegated);
  }
  open.splice(0, closed);
}

/**
 * @param {Group} group
 * @param {string} condition
 * @param {boolean} isNegated
 */
function add(group, condition, isNegated) {
  const alternatives = (group.next.isAlternative && group.all.pop()) || [];
  group.all.push([...alternatives, isNegated ? negated(condition) : condition]);
  group.next = {};
}

/**
 * An excluding term keeps the rows in which the field is NULL.
 * @param {string} condition
 */
function negated(condition) {
  return `(${condition}) IS NOT TRUE`;
}

/** @param {string} term */
function splitTerm(term) {
  const { path, rest } = parsePath(term);
  const [, operator = "", value = ""] = (path.length > 0 && !isQuoted(term) && rest.match(OPERATOR)) || [];
  return { path, operator, value };
}

/**
 * @param {string} term
 * @param {Context} context
 * @returns {string}
 */
function conditionOf(term, context) {
  const { fields, notes, words } = context;
  const { path, operator, value } = splitTerm(term);
  const field = operator ? fieldAt(fields, path) : null;
  const byLevel = operator && (!field || field.kind === "number") && levelCondition(term, context);
  if (byLevel) {
    return byLevel;
  }
  if (!field) {
    return operator && /^[\p{L}_"]/u.test(term) && !value.startsWith("//")
      ? unknownField(term, context)
      : textCondition(term, context);
  }
  const level = fields.find(({ role }) => role === "level");
  if (isLevelName(field) && level?.sources && levelNamed(value) !== "other") {
    const text = `${term} reads only the column ${field.name}. ${level.name}${operator}${value} finds that level in any column.`;
    notes.push({ text, isForEmptyResult: level.sources.filter(isLevelName).length < 2 });
  }
  if (operator === "!=") {
    return negated(comparison(field, "=", value, notes));
  }
  if (operator === ":" && value !== "*") {
    words.push(...alternativesOf(value).map((word) => ({ parts: partsOf(word), field: field.name })));
  }
  return comparison(field, operator, value, notes);
}

/**
 * Returns the condition for a term such as `level=error`, in a table without a text column of that name. The line may
 * also have just that text.
 * @param {string} term
 * @param {Context} context
 */
function levelCondition(term, { fields, scope, notes }) {
  const { path, operator, value } = splitTerm(term);
  const level = fields.find(({ role }) => role === "level");
  const names = alternativesOf(value).map((word) => levelNamed(partsOf(word)[0]));
  if (!level || names.includes("other") || !isLevelName({ name: labelOf(path), kind: "text" })) {
    return null;
  }
  const sources = level.sources?.map(({ name, role }) => (role ? "the message" : name)).join(" or ");
  notes.push({ text: `${term} means the level ${names.join(" or ")}, which is read from ${sources}.` });
  const byLevel = comparison(level, operator.replace("!=", "="), names.join("|"), []);
  const condition = anyOf([byLevel, containsAnywhere(scope, term.replace("!=", "="))]);
  return operator === "!=" ? negated(condition) : condition;
}

/**
 * A name that is no column may be that of a nested one, a key inside JSON, or just a part of a line.
 * @param {string} term
 * @param {Context} context
 */
function unknownField(term, context) {
  const { fields, scope, notes } = context;
  const { path, operator, value } = splitTerm(term);
  const list = path.map((_, length) => fieldAt(fields, path.slice(0, length))).find((field) => field?.kind === "list");
  if (list) {
    const first = pathText([...list.path, 0, ...path.slice(list.path.length)]);
    throw new Error(
      `${list.name} is a list. Name a position, as in ${first}, or search all items with ${list.name}:TEXT`,
    );
  }
  const searched = fieldsIn(scope);
  const messages = messageFields(searched).filter(({ name }) => !name.endsWith("_text"));
  const documents = [...searched.filter(({ kind }) => kind === "json"), ...messages];
  const nested = searched.filter(({ name }) => name.toLowerCase().endsWith(`.${labelOf(path).toLowerCase()}`));
  const keys = documents.flatMap((document) => fieldAt(fields, [...document.path, ...path]) ?? []);
  /** The server would reject the whole query for a value that is no timestamp or boolean. @param {Field} field */
  const mayFit = ({ kind }) =>
    kind === "boolean"
      ? /^(true|false)$/.test(value)
      : !isTemporal(kind) || !Number.isNaN(parseClockText(unquoted(value), false));
  const conditions = [...nested.filter(mayFit), ...keys].flatMap((field) => {
    try {
      return comparison(field, operator.replace("!=", "="), value, []);
    } catch {
      // The term is only a guess at this field, so a value of another type just does not match.
      return [];
    }
  });
  const places = [...nested, ...documents].map(({ name }) => name).join(", ");
  const how = conditions.length ? `looked up in ${places}, and searched as text` : "searched as text";
  const isExclusion = operator === "!=" && conditions.length > 0;
  const reading = isExclusion ? `${term} excludes ${term.replace("!=", "=")}, which` : term;
  notes.push({ text: `There is no field ${labelOf(path)}, so ${reading} is ${how}.` });
  if (isExclusion) {
    return negated(anyOf([...conditions, containsAnywhere(scope, term.replace("!=", "="))]));
  }
  return anyOf([...conditions, textCondition(term, context)]);
}

/**
 * @param {string} term
 * @param {Context} context
 */
function textCondition(term, { fields, scope, notes, words }) {
  const { path, rest } = parsePath(term);
  const alternatives = alternativesOf(term);
  if (/^(!=|>=|<=|[=<>]|IN|LIKE)$/.test(term) || (/^(!=|>=|<=|[=<>:])$/.test(rest) && fieldAt(fields, path))) {
    notes.push({ text: `${term} is searched as text. To compare a field, write no spaces, as in status>=500.` });
  } else if (alternatives.length > 1) {
    notes.push({ text: `${term} finds any of these words. In quotes it finds exactly this text.` });
  } else if (!isQuoted(term) && /^\^|\$$|\.[*+]|\\[dsw]|^\/.+\/$|\?|^[+~|]/.test(term)) {
    notes.push({ text: `${term} is searched as text, in which only * is a wildcard.`, isForEmptyResult: true });
  }
  words.push(...alternatives.map((word) => ({ parts: partsOf(word), field: null })));
  return anyOf(alternatives.map((word) => containsAnywhere(scope, word)));
}
