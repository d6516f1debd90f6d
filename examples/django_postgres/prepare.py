"""Apply the migrations, and add the rows with which every run starts."""

import django
from django.apps import apps
from django.core.management import call_command

django.setup()
call_command("migrate")
apps.get_model("shop", "Wallet").objects.create(owner="ada", balance=0)
