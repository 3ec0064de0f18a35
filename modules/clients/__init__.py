"""The libraries that modules share in order to reach other systems. They are not on the bus, and import no module."""
