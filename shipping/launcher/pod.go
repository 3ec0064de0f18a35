package main

// The launcher without its package is also the process of the DaemonSet's Pod, because it is static and small. It has
// the host run the installer (cmd/beehive_cli/installer/pod), and then only watches the agent.

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"
)

const (
	podFlag      = "--pod"       // followed by the name of the Node
	podReadyFlag = "--pod-ready" // the readiness probe

	statusFile     = "/status" // why the Pod is not ready; empty if it is
	terminationLog = "/dev/termination-log"

	watchInterval = 2 * time.Second
	busyInterval  = 20 * time.Second
	// The installer looks for the cause once the agent has been disconnected for firstRepair. The time doubles while
	// that does not help, as the host may simply be offline.
	firstRepair = time.Minute
	lastRepair  = 16 * time.Minute
)

// runPod returns the exit code. Exiting is how the Pod's status comes to say why the installation failed; the kubelet
// then starts the container again, with a growing delay.
func runPod(node string) int {
	debug.SetGCPercent(10)
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	failed := make(chan error)
	go func() { failed <- maintain(node) }()
	select {
	case <-stop:
		return 0
	case err := <-failed:
		var reported *installerError
		if !errors.As(err, &reported) {
			fmt.Fprintf(os.Stderr, "beehive: %v\n", err)
		}
		os.WriteFile(terminationLog, []byte(err.Error()), 0o644)
		return 1
	}
}

// maintain runs the installer whenever the host may have ceased to be as it should. It returns only with an error.
func maintain(node string) error {
	status := podStatus{repairAfter: firstRepair}
	var known result // of the last run that completed
	status.set("the installer is running")
	for {
		found, err := runInstaller(node)
		if err != nil {
			return err
		}
		switch {
		case found.Outcome == "busy" && known.Outcome == "":
			status.set("waiting until the upgrade of this host has ended")
			time.Sleep(busyInterval)
		case found.Outcome == "busy":
			watch(&status, known, time.After(busyInterval))
		case found.Outcome == "removed":
			status.set("")
			select {}
		default:
			known = found
			watch(&status, known, nil)
		}
	}
}

// watch keeps the status current. It returns when a file has changed, the agent has been away for long, or at `end`.
func watch(status *podStatus, known result, end <-chan time.Time) {
	files, connectedAt := fingerprint(known.Watched), time.Now()
	for fingerprint(known.Watched) == files {
		problem := agentProblem(known.Socket)
		if status.set(problem); problem == "" {
			connectedAt, status.repairAfter = time.Now(), firstRepair
		} else if time.Since(connectedAt) > status.repairAfter {
			status.repairAfter = min(2*status.repairAfter, lastRepair)
			return
		}
		select {
		case <-end:
			return
		case <-time.After(watchInterval):
		}
	}
}

type podStatus struct {
	problem     string
	written     bool
	repairAfter time.Duration
}

func (status *podStatus) set(problem string) {
	if status.written && problem == status.problem {
		return
	}
	if problem == "" {
		fmt.Println("beehive: ready")
	} else {
		fmt.Println("beehive: not ready:", problem)
	}
	status.problem = problem
	status.written = os.WriteFile(statusFile+".new", []byte(problem), 0o644) == nil &&
		os.Rename(statusFile+".new", statusFile) == nil
}

// probePod returns the exit code of the readiness probe, whose output the kubelet puts into an Event.
func probePod() int {
	problem, err := os.ReadFile(statusFile)
	if err == nil && len(problem) == 0 {
		return 0
	}
	fmt.Println(string(problem))
	return 1
}
