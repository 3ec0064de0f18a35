// A faulty kubelet release. It reports its version and keeps running, but never serves or contacts the API server.
package main

import (
	"fmt"
	"os"
	"slices"
	"time"
)

var version string

func main() {
	if slices.Contains(os.Args, "--version") {
		fmt.Println("Kubernetes", version)
		return
	}
	for {
		time.Sleep(time.Hour)
	}
}
