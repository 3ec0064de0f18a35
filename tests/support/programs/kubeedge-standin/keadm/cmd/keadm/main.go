// A stand-in for KubeEdge's keadm. tests/support/contracts/edgecore.py checks it and the real program alike.
package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kubeedge/kubeedge/pkg/version"
)

const config = "/etc/kubeedge/config/edgecore.yaml"

func main() {
	switch strings.Join(os.Args[1:], " ") {
	case "version":
		fmt.Printf("version: version.Info{GitVersion:%q}\n", version.String())
	case "backup edge":
		backUp()
	default:
		log.Fatalf("unknown command or flag: %q", os.Args[1:])
	}
}

// backUp overwrites three files in the backup directory of the configured version and leaves the others alone.
func backUp() {
	text, err := os.ReadFile(config)
	must(err)
	found := regexp.MustCompile(`(?m)^edgecoreVersion: (v\S+)`).FindSubmatch(text)
	if found == nil {
		log.Fatal("the configuration names no version")
	}
	directory := filepath.Join("/etc/kubeedge/backup", string(found[1]))
	must(os.MkdirAll(directory, 0o777))
	for _, source := range []string{"/var/lib/kubeedge/edgecore.db", config, "/usr/local/bin/edgecore"} {
		info, err := os.Stat(source)
		must(err)
		content, err := os.ReadFile(source)
		must(err)
		must(os.WriteFile(filepath.Join(directory, filepath.Base(source)), content, info.Mode()))
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
