"""Create the table of wallets."""

from django.db import migrations, models


class Migration(migrations.Migration):
    """The first migration."""

    operations = [
        migrations.CreateModel(
            "Wallet",
            [("owner", models.TextField(primary_key=True, serialize=False)), ("balance", models.IntegerField())],
        ),
    ]
