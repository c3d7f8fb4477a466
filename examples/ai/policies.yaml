# Amounts are in millionths of a dollar.
policies:
  orgs:
    prefix: "org:"
    expire: never
    history: 12
    default: prepaid
    plans:
      prepaid: { limit: 0/month }
      team: { limit: 20000000/month, overage: 5000000 } # $20 included, and at most $5 on the invoice
  members: { prefix: "member:", expire: 1d, limit: 25000000/month }
