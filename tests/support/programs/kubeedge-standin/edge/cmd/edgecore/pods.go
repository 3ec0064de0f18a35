package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

var loaded atomic.Value

func listPods(response http.ResponseWriter, _ *http.Request) {
	items, _ := loaded.Load().(string)
	fmt.Fprintf(response, `{"kind": "PodList", "items": [%s]}`, items)
}

// managePods always loses the race that the real program often loses: for its first second it knows no Pod, and tears
// down all emptyDir volumes. After that it knows the Pods whose UIDs occur in its database, and gives them new ones.
func managePods(root, database string) {
	volumes, _ := filepath.Glob(root + "/pods/*/volumes/kubernetes.io~empty-dir/*")
	for started := time.Now(); len(volumes) > 0; time.Sleep(100 * time.Millisecond) {
		stored, _ := os.ReadFile(database)
		items := []string{}
		for _, volume := range volumes {
			uid := filepath.Base(filepath.Join(volume, "../../.."))
			marker := strings.Replace(volume, "/volumes/", "/plugins/", 1)
			if time.Since(started) > time.Second && strings.Contains(string(stored), uid) {
				_ = os.MkdirAll(volume, 0o777)
				_ = os.MkdirAll(marker, 0o750)
				items = append(items, fmt.Sprintf(`{"metadata": {"name": "pod", "uid": %q}}`, uid))
			} else if err := os.RemoveAll(marker); err != nil {
				log("E", "cannot tear down a volume: "+err.Error())
			} else {
				_ = os.RemoveAll(volume)
			}
		}
		loaded.Store(strings.Join(items, ","))
	}
}
