"""The CustomResourceDefinitions, which are generated from the objects. `configs/crd/` holds the output."""
