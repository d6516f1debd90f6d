"""The tables of the shop."""

from django.db import models


class Wallet(models.Model):
    """The credit of one customer."""

    owner = models.TextField(primary_key=True)
    balance = models.IntegerField()
