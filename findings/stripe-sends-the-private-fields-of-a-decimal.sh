#!/usr/bin/env bash
# For a price in a second currency, Stripe's SDK for Node.js sends the private fields of a Decimal instead of its value.
#
# Expected: `unit_amount_decimal` is sent as 0.05 wherever the SDK's types ask for a Decimal.
# Actual: it is at the top level, but under `currency_options`, it becomes [_coefficient]=5 and [_exponent]=-2. The SDK's schema for
# converting decimals describes that map as an array, so nothing in it is converted. This script reads the request, and doesn't contact Stripe.
# Seen with stripe 23.4.0.
# Why it matters: metered prices are often fractions of a cent, and the code that the types require doesn't send the amount.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund stripe@23.4.0

cat >main.mjs <<'JS'
import Stripe from 'stripe'

let sent
const httpClient = Stripe.createFetchHttpClient(async (_, { body }) => {
  sent = [...new URLSearchParams(body)].map((pair) => pair.join('=')).filter((pair) => pair.includes('decimal'))
  return Response.json({})
})
const amount = { unit_amount_decimal: Stripe.Decimal.from('0.05') }
await new Stripe('unused', { httpClient }).prices.create({ product: 'calls', currency: 'usd', ...amount, currency_options: { eur: amount } })

console.log(sent.join('\n'))
const euros = 'currency_options[eur][unit_amount_decimal]'
if (sent.join() !== `unit_amount_decimal=0.05,${euros}[_coefficient]=5,${euros}[_exponent]=-2`) throw new Error('This has changed.')
JS
node main.mjs
