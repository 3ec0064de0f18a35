"""The Linux kernel's processes, resources and sandbox, as the image client and the upgrader both use them."""
