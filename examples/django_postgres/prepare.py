"""Apply the migrations, and add the rows with which every run starts."""

import django
from django.core.management import call_command

django.setup()
call_command("migrate")
call_command("shell", command="from shop.models import Wallet; Wallet.objects.create(owner='ada', balance=0)")
