"""Seat bookings as a saga over an inventory, a payment service, a ticket signer and two gates."""
