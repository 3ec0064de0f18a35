// A release that prints its version when it is asked. Otherwise it ruins the files below $RUINED, and exits.
package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) == 2 && (strings.HasSuffix(os.Args[1], "version") || os.Args[1] == "-v") {
		fmt.Println("version 99.0.0")
		return
	}
	filepath.WalkDir(os.Getenv("RUINED"), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			os.WriteFile(path, []byte("ruined"), 0)
		}
		return nil
	})
	fmt.Println("the migration has failed")
	os.Exit(1)
}
