policies:
  calls:
    prefix: "calls:"
    expire: never
    history: 12
    default: free
    plans:
      free: { limit: 100/month }
      trial: { limit: [1000/month, 1000/31d] } # The second spans a renewal within the trial.
      starter: { limit: 10000/month }
      pro: { limit: 30000/month, overage: 20000, lowBalance: 1000 }
  seats:
    prefix: "seats:"
    expire: never
    default: free
    max: 1 # A subscription replaces this with its quantity.
    plans: { free: {}, trial: {}, starter: {}, pro: {} }
