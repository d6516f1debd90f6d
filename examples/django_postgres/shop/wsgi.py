"""The entry point for WSGI servers."""

from django.core.wsgi import get_wsgi_application

application = get_wsgi_application()
