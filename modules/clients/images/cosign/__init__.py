"""Find and verify an image's cosign signatures."""
