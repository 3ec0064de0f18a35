// Command go-semantics shows what the libraries that K3s uses make of a registries.yaml and of a rewrite rule.
// It reads one JSON list of cases from standard input, and prints a list of results.
package main

import (
	"encoding/json"
	"log"
	"os"
	"regexp"

	"gopkg.in/yaml.v2"
)

type question struct {
	YAML, Pattern, Text, Replacement string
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

func answer(asked question) any {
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
