#!/usr/bin/env bash
# In two of the currencies that Dinero.js ships, 15% of 1,000 is 600.
#
# Expected: the multiplier { amount: 15, scale: 2 } means 0.15, as in the documentation's recipe for percentages.
# Actual: its scale is read in the base of the currency. That is 5 for the ariary and the ouguiya, so it means 15/25.
# Seen with dinero.js 2.0.2. Output: "USD: 150; JPY: 150; MGA: 600; MRU: 600".
# Why it matters: a tax or discount that is right in other currencies is four times too high in these, without an error.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . dinero.js@2.0.2

cat >main.mjs <<'JS'
import { dinero, multiply, toUnits } from 'dinero.js';
import { JPY, MGA, MRU, USD } from 'dinero.js/currencies';

const seen = [USD, JPY, MGA, MRU].map((currency) => {
  const thousand = dinero({ amount: 1000 * currency.base ** currency.exponent, currency });
  return `${currency.code}: ${toUnits(multiply(thousand, { amount: 15, scale: 2 }))[0]}`;
});
console.log(seen.join('; '));
if (seen.join('; ') !== 'USD: 150; JPY: 150; MGA: 600; MRU: 600') throw new Error('This has changed.');
JS
node main.mjs
