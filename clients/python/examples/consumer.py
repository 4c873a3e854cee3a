import os

import flin

client = flin.Client.from_url(os.environ["FLIN_URL"])
client.topic("orders").consume(
    "billing", lambda entry: print("billing", entry.fields[b"total"].decode())
)
