// Builds and replaces elements and texts. Strings from the API are never parsed as HTML.
"use strict";

const MOST_SHOWN = 200; // data points in one list

const $ = (id) => document.getElementById(id);
const number = new Intl.NumberFormat();
const byName = new Intl.Collator(undefined, { numeric: true }).compare;

function element(tag, text, name) {
  const made = document.createElement(tag);
  if (text !== undefined) made.textContent = text;
  if (name) made.className = name;
  return made;
}

function setText(where, text) {
  if (where.textContent !== text) where.textContent = text;
}

function quantity(count, noun) {
  return `${number.format(count)} ${noun}${count === 1 ? "" : "s"}`;
}

function few(names) {
  const shown = names.slice(0, 5).join(", ");
  return names.length > 5 ? `${shown} and ${number.format(names.length - 5)} more` : shown;
}

// Shorten a name in its middle, because similar names tend to differ at their end.
function shortened(name, room) {
  if (name.length <= room) return name;
  const tail = Math.max(Math.floor(room / 2), 1);
  return `${name.slice(0, Math.max(room - tail - 1, 0))}…${name.slice(-tail)}`;
}

// Replace an element's children only if they differ, so that a selection survives and screen
// readers do not repeat the text.
function setChildren(where, children) {
  const old = where.children;
  const same = old.length === children.length && children.every((child, index) => child.isEqualNode(old[index]));
  if (!same) where.replaceChildren(...children);
}

// Call `change`, and then give the keyboard's focus to the control that has replaced the focused
// one. If there is none, the container gets it.
function keepingFocus(container, change) {
  const focused = container.contains(document.activeElement) ? document.activeElement : null;
  change();
  if (!focused || focused.isConnected) return;
  const controls = [...container.querySelectorAll("[data-about]")];
  const successor = controls.find((control) => control.dataset.about === focused.dataset.about);
  (successor ?? container).focus({ preventScroll: true });
}
