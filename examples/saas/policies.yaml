policies:
  api:
    prefix: "api:"
    expire: never
    history: 3
    warn: 80%
    plans:
      free: { limit: 100/month }
      pro: { limit: 10000/month }
      enterprise: { limit: unlimited/month }
