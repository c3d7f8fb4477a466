policies:
  api:
    prefix: "api:"
    expire: never
    history: 3
    warn: 80%
    plans:
      free: { limit: 100/month }
      trial: { limit: [5000/month, 5000/31d] } # The second spans a renewal within the trial.
      pro: { limit: 10000/month, overage: 5000 }
      enterprise: { limit: 0/month, overage: unlimited }
