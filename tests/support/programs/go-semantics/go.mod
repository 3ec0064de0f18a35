module beehive.example/tests/support/programs/go-semantics

go 1.25.0

require gopkg.in/yaml.v2 v2.4.0

require (
	github.com/google/go-containerregistry v0.22.1
	github.com/klauspost/compress v1.19.2 // indirect
	github.com/opencontainers/go-digest v1.0.0 // indirect
	github.com/opencontainers/image-spec v1.1.1 // indirect
)
