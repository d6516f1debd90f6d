"""The HTTP API.  It has one bug, which docs/tutorial/postgres.md finds and fixes."""

from django.db import transaction
from django.http import JsonResponse
from django.urls import path

from shop.models import Wallet


@transaction.atomic
def deposit(request, owner):
    """Add an amount to the balance."""
    wallet = Wallet.objects.get(owner=owner)
    wallet.balance += int(request.POST["amount"])
    wallet.save()
    return JsonResponse({"balance": wallet.balance})


def show(request, owner):
    """Return the balance."""
    return JsonResponse({"balance": Wallet.objects.get(owner=owner).balance})


urlpatterns = [path("<owner>/deposit", deposit), path("<owner>/balance", show)]
