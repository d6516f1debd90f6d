"""The entry points of the test.  Each runs like a process of its own."""

from wsgiref.simple_server import make_server

import django
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application


def prepare():
    """Apply the migrations, and add the rows with which every run starts."""
    django.setup()
    call_command("migrate")
    from shop.models import Wallet  # noqa: PLC0415

    Wallet.objects.create(owner="ada", balance=0)


def serve():
    """Serve one request at a time, like a sync worker of gunicorn."""
    make_server("", 8000, get_wsgi_application()).serve_forever()
