"""`beehive ui`: a page on loopback that shows the fleet, using the operator's own credentials.

`cluster` watches the API server, `views` turns its objects into what the page shows, and `app` streams the changes to
the browser. `actions` makes the same changes as the commands do, and `guard` keeps other pages and users out.
"""
