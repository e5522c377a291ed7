"""Prints what Django makes of the table `events`, as a line of JSON. The arguments are the port and the password."""

import io
import json
import sys

import django
from django.conf import settings
from django.core.management import call_command
from django.db import models, transaction

port, password = sys.argv[1:]
database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "anyone", "PASSWORD": password, "HOST": "127.0.0.1", "PORT": port}
# Without USE_TZ, Django changes the connection's time zone with set_config.
settings.configure(USE_TZ=False, TIME_ZONE="Asia/Tokyo", DATABASES={"default": database})
django.setup()


class Event(models.Model):
    id = models.BigIntegerField(primary_key=True)
    time = models.DateTimeField()
    service = models.TextField()

    class Meta:
        app_label = "events"
        db_table = "events"


source = io.StringIO()
call_command("inspectdb", "events", stdout=source)
# Loghold's own columns begin with an underscore.
fields = [line.strip() for line in source.getvalue().splitlines() if "= models." in line and "db_column='_" not in line]
events = Event.objects.filter(service="db").order_by("id").values_list("id", "time")
with_hold = list(events.iterator(chunk_size=7))
with transaction.atomic():
    in_transaction = list(events.iterator(chunk_size=7))
print(json.dumps({"fields": fields, "with hold": with_hold, "in a transaction": in_transaction}, default=str))
