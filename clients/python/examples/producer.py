import os

import flin

client = flin.Client.from_url(os.environ["FLIN_URL"])

mails = client.queue("mails")
mails.push("hello", group="ada", timeout=60)
mails.push_many(["one", flin.Message("two", priority=9)])

reminder = mails.add("call Ada", id="reminder-7", replace=True, delay=3600)
print(reminder.outcome)

orders = client.topic("orders")
orders.create(shards=8)
orders.publish("ada", {"total": 12})
