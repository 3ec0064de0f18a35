package main

// How the Pod's process reaches its host. The Pod is privileged and shares the host's process IDs, so each side finds
// the other's files below /proc.

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

const (
	hostRoot = "/proc/1/root"
	unit     = "beehive-installer.service"

	// These are in the container.
	podPackage = "/usr/local/lib/beehive/package"
	podVolume  = "/beehive"

	// These are on the host. The copy stays only while the installer fails or waits.
	hostCopy   = "/usr/local/lib/beehive-installer"
	hostState  = "/run/beehive-installer"
	copiedFile = hostState + "/copied" // the checksums of the complete copy, lost at a reboot
	outputFile = hostState + "/output"
	resultFile = hostState + "/result"

	maxMessage = 3000 // A termination message has at most 4096 bytes.
)

// result is `Result` in cmd/beehive_cli/installer/pod/run.py.
type result struct {
	Outcome string
	Socket  string
	Watched []string
}

// installerError holds the end of the output of a failed run, which is already in the Pod's log.
type installerError struct{ output string }

func (failure *installerError) Error() string { return failure.output }

func runInstaller(node string) (found result, err error) {
	if _, err := os.Stat(hostRoot + "/run/systemd/system"); err != nil {
		return found, fmt.Errorf("the host must run systemd, and this Pod must be privileged and have hostPID: %w", err)
	}
	for isInstallerActive() { // The run of a previous Pod ends by itself.
		time.Sleep(watchInterval)
	}
	if err := os.MkdirAll(hostRoot+hostState, 0o700); err != nil {
		return found, err
	}
	own := fmt.Sprintf("/proc/%d/root", os.Getpid())
	if err := copyPackage(own); err != nil {
		return found, err
	}
	os.Remove(hostRoot + resultFile)
	err = runInUnit(hostCopy+"/beehive/beehive", "edge", "install-from-pod",
		"--directory", own+podVolume, "--result", resultFile, "--node", node)
	if err != nil {
		return found, err
	}
	text, err := os.ReadFile(hostRoot + resultFile)
	if err != nil {
		return found, err
	}
	if err = json.Unmarshal(text, &found); err == nil && found.Outcome != "busy" {
		os.Remove(hostRoot + copiedFile)
		err = runInUnit("/bin/rm", "-rf", hostCopy)
	}
	return found, err
}

func isInstallerActive() bool {
	state, _ := onHost("systemctl", "show", "--property=ActiveState", "--value", unit).Output()
	return bytes.Contains(state, []byte("activating")) // or deactivating
}

// copyPackage has the host copy the package, so that neither the Pod's memory nor its SELinux label is involved.
func copyPackage(own string) error {
	checksums, err := os.ReadFile(podPackage + "/SHA256SUMS")
	if err != nil {
		return err
	}
	copied, _ := os.ReadFile(hostRoot + copiedFile)
	if bytes.Equal(copied, checksums) && onHost("test", "-d", hostCopy).Run() == nil {
		return nil
	}
	os.Remove(hostRoot + copiedFile)
	for _, command := range [][]string{
		{"/bin/rm", "-rf", hostCopy}, {"/bin/mkdir", "-p", hostCopy}, {"/bin/cp", "-R", own + podPackage + "/.", hostCopy},
	} {
		if err := runInUnit(command...); err != nil {
			return err
		}
	}
	// With SELinux, systemd does not run a program unconfined that has the type of a library.
	if _, err := os.Stat(hostRoot + "/sys/fs/selinux/enforce"); err == nil {
		if err := runInUnit("/usr/bin/chcon", "-t", "bin_t", hostCopy+"/beehive/beehive"); err != nil {
			return err
		}
	}
	return os.WriteFile(hostRoot+copiedFile, checksums, 0o600)
}

// runInUnit runs a command as a transient service of the host, and copies its output to the Pod's log. The output goes
// through a file, so that the command can continue without the Pod.
func runInUnit(command ...string) error {
	output, err := os.OpenFile(hostRoot+outputFile, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	options := []string{
		"systemd-run", "--quiet", "--collect", "--unit=" + unit, "--description=Install the Beehive agent",
		"--property=Type=oneshot", "--property=TimeoutStartSec=30min", "--property=StandardOutput=file:" + outputFile,
	}
	var said, complaint bytes.Buffer
	run, ended := onHost(append(options, command...)...), make(chan error, 1)
	run.Stderr = &complaint
	go func() { ended <- run.Run() }()
	for running := true; running; {
		select {
		case err = <-ended:
			running = false
		case <-time.After(watchInterval / 4):
		}
		io.Copy(io.MultiWriter(os.Stdout, &said), output)
	}
	if err == nil {
		return nil
	}
	if text := strings.TrimSpace(said.String()); text != "" {
		return &installerError{strings.ToValidUTF8(text[max(0, len(text)-maxMessage):], "")}
	}
	return fmt.Errorf("the host cannot run %s, which needs glibc %s and systemd 239: %w: %s",
		command[0], glibc, err, bytes.TrimSpace(complaint.Bytes()))
}

func onHost(command ...string) *exec.Cmd {
	return &exec.Cmd{
		Path: "/usr/bin/env", Args: append([]string{"env"}, command...), Dir: "/",
		Env:         []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"},
		SysProcAttr: &syscall.SysProcAttr{Chroot: hostRoot},
	}
}

// fingerprint returns a text that changes when one of the host's files is changed, replaced, created or removed.
func fingerprint(paths []string) string {
	var text strings.Builder
	for _, path := range paths {
		var found syscall.Stat_t
		syscall.Lstat(hostRoot+path, &found)
		fmt.Fprintln(&text, found.Ino, found.Size, found.Mtim)
	}
	return text.String()
}

// agentProblem returns why the agent is not connected to the hub, or "" if it is.
func agentProblem(socket string) string {
	var response struct {
		Link struct {
			Connected bool
			Trouble   string
		}
	}
	line, err := ask(hostRoot+socket, `{"ask":"link"}`)
	if err = errors.Join(err, json.Unmarshal(line, &response)); err != nil {
		return "the agent does not respond at " + socket
	}
	if response.Link.Connected {
		return ""
	}
	return "the agent is not connected: " + response.Link.Trouble
}

// ask exchanges one line over a UNIX socket. The package net would make the single file much larger.
func ask(path, request string) ([]byte, error) {
	descriptor, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(descriptor), path)
	defer socket.Close()
	if err := syscall.Connect(descriptor, &syscall.SockaddrUnix{Name: path}); err != nil {
		return nil, err
	}
	socket.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := fmt.Fprintln(socket, request); err != nil {
		return nil, err
	}
	return bufio.NewReader(socket).ReadBytes('\n')
}
