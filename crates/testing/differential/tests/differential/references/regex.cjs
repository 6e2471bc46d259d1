// Runs the regular expressions of Node.js. regex.rs describes the protocol.
'use strict';

const fs = require('node:fs');

/**
 * Tries each code point boundary, as ECMA-262 specifies. V8's own search also starts inside surrogate pairs.
 * @param {RegExp} sticky
 * @param {string} text
 */
function occurs(sticky, text) {
  const starts = [0];
  for (const character of text) starts.push(starts[starts.length - 1] + character.length);
  return starts.some((start) => {
    sticky.lastIndex = start;
    return sticky.test(text);
  });
}

/** @param {string[]} request */
function respond([source, ...texts]) {
  try {
    const sticky = new RegExp(source, 'uy');
    return ['ok', ...texts.map((text) => String(occurs(sticky, text)))];
  } catch (error) {
    return ['error', String(error)];
  }
}

for (const line of fs.readFileSync(0, 'ascii').split('\n').slice(0, -1)) {
  const response = respond(line.split('\t').map((field) => Buffer.from(field, 'base64').toString()));
  console.log(response.map((field) => Buffer.from(field).toString('base64')).join('\t'));
}
