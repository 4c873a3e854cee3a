import os

import flin

client = flin.Client.from_url(os.environ["FLIN_URL"])
client.queue("mails").work(lambda job: print(f"sending {job.payload.decode()}"), concurrency=8)
