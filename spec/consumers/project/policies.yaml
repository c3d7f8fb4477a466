policies:
  api: { prefix: "api:", expire: never, limit: 10/month }
