# Clients add unique items, and read them back. Each item that was accepted must appear in the end, and only once.
workload: set
load: {clients: 4, rate: 10, op-timeout: 2s}
# How long a missing item is awaited. It must exceed the time after which your broker delivers a job again.
# bounds: {settle: 3m}

