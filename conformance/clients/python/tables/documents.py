"""`documents.py URL STEP` changes a collection of MongoDB. After the step `changes`, it prints the documents."""
import json
import random
import sys

import pymongo  # type: ignore[import-not-found]

url, step = sys.argv[1:]
client, chance = pymongo.MongoClient(url.partition("?")[0], directConnection=True), random.Random(1)
orders = client.public.orders
if step == "start":
    client.admin.command("replSetInitiate")
    while not client.is_primary:
        client.admin.command("hello")
elif step == "first":
    client.public.create_collection("orders", changeStreamPreAndPostImages={"enabled": True})
    orders.insert_many({"_id": key, "name": f"Grüße {key}", "lines": [{"price": 19.99}, None]} for key in range(30))
else:
    for number in range(300):
        key = {"_id": chance.randrange(60)}
        match chance.randrange(4):
            case 0:
                orders.delete_one(key)
            case 1:
                orders.replace_one(key, {"note": "long " * 5000}, upsert=True)
            case _:
                orders.update_one(key, {"$set": {"count": number}, "$unset": {"name": ""}})
    print(*(json.dumps(document, sort_keys=True) for document in orders.find()), sep="\n")
