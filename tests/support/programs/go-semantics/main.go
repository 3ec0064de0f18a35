// Command go-semantics shows what the libraries that K3s and RKE2 use make of a registries.yaml, a rewrite rule or an
// image archive.
// It reads one JSON list of cases from standard input, and prints a list of results.
package main

import (
	"archive/tar"
	"encoding/json"
	"io"
	"log"
	"os"
	"regexp"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"gopkg.in/yaml.v2"
)

type question struct {
	YAML, Pattern, Text, Replacement, Archive, Image string
}

type registries struct {
	Mirrors map[string]struct {
		Endpoint []string
		Rewrite  map[string]string
	}
	Configs map[string]struct {
		Auth struct{ Username, Password string }
		TLS  struct {
			Insecure bool `yaml:"insecure_skip_verify"`
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// files returns the content of each regular file of an image in an archive.
func files(archive, image string) map[string]string {
	tag := must(name.NewTag(image))
	reader := tar.NewReader(mutate.Extract(must(tarball.ImageFromPath(archive, &tag))))
	found := map[string]string{}
	for header, err := reader.Next(); err != io.EOF; header, err = reader.Next() {
		if must(header, err).Typeflag == tar.TypeReg {
			found[header.Name] = string(must(io.ReadAll(reader)))
		}
	}
	return found
}

func answer(asked question) any {
	if asked.Archive != "" {
		return files(asked.Archive, asked.Image)
	}
	if asked.YAML == "" {
		return regexp.MustCompile(asked.Pattern).ReplaceAllString(asked.Text, asked.Replacement)
	}
	var parsed registries
	if yaml.Unmarshal([]byte(asked.YAML), &parsed) != nil {
		return nil
	}
	return parsed
}

func main() {
	var questions []question
	if err := json.NewDecoder(os.Stdin).Decode(&questions); err != nil {
		log.Fatal(err)
	}
	answers := make([]any, len(questions))
	for i, asked := range questions {
		answers[i] = answer(asked)
	}
	if err := json.NewEncoder(os.Stdout).Encode(answers); err != nil {
		log.Fatal(err)
	}
}
