// The launcher is the beginning of the single file for edge hosts. It unpacks the package that follows it into a
// temporary directory and replaces itself with the package's program, which thus gets its process ID and signals.
//
// PyInstaller's own single file cannot choose another directory when /tmp is mounted noexec.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	self        = "/proc/self/exe"
	exitRuntime = 70
	stNoexec    = 8 // ST_NOEXEC in statvfs(3)
)

// glibc is the oldest C library that the program runs on. The build sets it.
var glibc string

func main() {
	if len(os.Args) == 3 && os.Args[1] == cleanerFlag {
		clean(os.Args[2])
		return
	}
	if len(os.Args) == 3 && os.Args[1] == podFlag {
		os.Exit(runPod(os.Args[2]))
	}
	if len(os.Args) == 2 && os.Args[1] == podReadyFlag {
		os.Exit(probePod())
	}
	fmt.Fprintf(os.Stderr, "beehive: %v\n", launch())
	os.Exit(exitRuntime)
}

// launch returns only if the program could not be started.
func launch() error {
	var problems []string
	for _, parent := range parents() {
		err := launchFrom(parent)
		if errors.Is(err, errDamaged) || errors.Is(err, errNoLoader) {
			return err
		}
		problems = append(problems, fmt.Sprintf("\n  %s: %v", parent, err))
	}
	return fmt.Errorf("this file cannot unpack itself. Set TMPDIR to a writable directory with 60 MB free "+
		"that is not mounted noexec. These were tried:%s", strings.Join(problems, ""))
}

// parents lists the directories to try. The file's own comes last, because it is known to allow programs.
func parents() []string {
	candidates := []string{os.Getenv("TMPDIR"), "/tmp", "/var/tmp", "/var/lib", os.Getenv("HOME")}
	if file, err := os.Executable(); err == nil {
		candidates = append(candidates, filepath.Dir(file))
	}
	var found []string
	for _, candidate := range candidates {
		if absolute, err := filepath.Abs(candidate); candidate != "" && err == nil {
			found = append(found, absolute)
		}
	}
	return found
}

var errNoLoader = errors.New("the GNU C library was not found")

func launchFrom(parent string) error {
	var mount syscall.Statfs_t
	if err := syscall.Statfs(parent, &mount); err != nil {
		return err
	}
	if mount.Flags&stNoexec != 0 {
		return errors.New("it is mounted noexec")
	}
	directory, err := os.MkdirTemp(parent, prefix)
	if err != nil {
		return err
	}
	defer os.RemoveAll(directory)
	if err := startCleaner(directory); err != nil {
		return err
	}
	if err := unpack(directory); err != nil {
		return err
	}
	err = syscall.Exec(filepath.Join(directory, "beehive", "beehive"), os.Args, os.Environ())
	if errors.Is(err, syscall.ENOENT) {
		return fmt.Errorf("%w; Beehive needs glibc %s or newer", errNoLoader, glibc)
	}
	return err
}
