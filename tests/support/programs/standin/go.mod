module beehive.example/tests/support/programs/standin

go 1.24
