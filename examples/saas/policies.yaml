policies:
  api:
    prefix: "api:"
    expire: never
    history: 3
    warn: 80%
    plans:
      free: { limit: 100/month }
      trial: { limit: 5000/month }
      pro: { limit: 10000/month, overage: 5000 }
      enterprise: { limit: 0/month, overage: unlimited }
