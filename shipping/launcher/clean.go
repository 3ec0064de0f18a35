package main

import (
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// cleanerFlag makes the launcher remove the unpacked files. A name would not do, because an emulator may replace it.
const cleanerFlag = "--remove-unpacked"

// prefix begins the name of each directory that the launcher unpacks into.
const prefix = ".beehive-"

// startCleaner starts a process that removes directory when this process has ended, even if it was killed.
// It learns that from a pipe whose other end stays open in this process.
func startCleaner(directory string) error {
	var pipe [2]int
	if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC); err != nil {
		return err
	}
	defer syscall.Close(pipe[0])
	defer syscall.Close(pipe[1])
	_, err := syscall.ForkExec(self, []string{"beehive", cleanerFlag, directory}, &syscall.ProcAttr{
		Dir: "/", Files: []uintptr{uintptr(pipe[0])}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err == nil {
		_, err = syscall.Dup(pipe[1]) // A duplicate stays open across exec.
	}
	return err
}

func clean(directory string) {
	if !strings.HasPrefix(filepath.Base(directory), prefix) {
		return
	}
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP) // systemd signals all processes of a unit
	io.Copy(io.Discard, os.Stdin)
	for isInUse(directory) { // The program may have started copies of itself that outlive it.
		time.Sleep(time.Second)
	}
	os.RemoveAll(directory)
}

func isInUse(directory string) bool {
	programs, _ := filepath.Glob("/proc/[0-9]*/exe")
	return slices.ContainsFunc(programs, func(link string) bool {
		program, _ := os.Readlink(link)
		return strings.Contains(program, "/"+filepath.Base(directory)+"/")
	})
}
