//go:build linux && amd64

package testcluster

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// yearFigure is something that must level off.
type yearFigure string

const (
	diskUsed       yearFigure = "disk MB"
	storeUsed      yearFigure = "store MB"
	agentHeap      yearFigure = "heap MB"
	agentResident  yearFigure = "resident MB"
	agentRoutines  yearFigure = "goroutines"
	agentFiles     yearFigure = "open files"
	stateSize      yearFigure = "State kB"
	remoteRequests yearFigure = "requests a day"
	remoteUsed     yearFigure = "remote MB"
)

// weekFigures are measured at the end of a week.
type weekFigures map[yearFigure]float64

func (w weekFigures) String() string {
	var parts []string
	for figure, value := range w {
		parts = append(parts, fmt.Sprintf("%s %.1f", figure, value))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

const (
	settlingWeeks = 26 // for which a remote keeps weekly backups
	comparedWeeks = 8
	leastWeeks    = settlingWeeks + 2*comparedWeeks
	// mostGrowth allows for the monthly backups and the visitors' data. What grows from the first day on comes to 1.6 in a year.
	mostGrowth = 1.2
)

// stillGrowing compares the last weeks with the first ones that should be level.
func stillGrowing(weeks []weekFigures) (found []string) {
	for figure := range weeks[0] {
		meanFrom := func(first int) (mean float64) {
			for _, w := range weeks[first : first+comparedWeeks] {
				mean += w[figure] / comparedWeeks
			}
			return mean
		}
		if settled, last := meanFrom(settlingWeeks), meanFrom(len(weeks)-comparedWeeks); last > mostGrowth*settled {
			found = append(found, fmt.Sprintf("%s: %.1f after half a year, and %.1f at the end", figure, settled, last))
		}
	}
	return found
}

func TestSteadyGrowthIsFound(t *testing.T) {
	var weeks []weekFigures
	for i := range leastWeeks {
		weeks = append(weeks, weekFigures{stateSize: float64(i), remoteUsed: float64(min(i, settlingWeeks)), diskUsed: float64(10 + i%3)})
	}
	if found := stillGrowing(weeks); len(found) != 1 || !strings.HasPrefix(found[0], string(stateSize)) {
		t.Errorf("found %q", found)
	}
}

func (y *yearSite) measure() weekFigures {
	const kB, MB = 1e3, 1e6
	y.await("rest", y.atRest)
	disks, err := y.host.API().Disks(y.t.Context(), "")
	succeeded(y.t, err)
	for range 2 { // each collects garbage, and pools outlast one collection
		_, err = y.host.API().Profile(y.t.Context(), "", "heap", 0)
		succeeded(y.t, err)
	}
	metrics, err := bodyAt(y.t, y.host.API(), "http://node/metrics")
	succeeded(y.t, err)
	metric := func(name string) float64 {
		line := regexp.MustCompile(`(?m)^` + name + `\b.*`).FindString(metrics)
		value, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64)
		if err != nil {
			y.t.Fatalf("metric %s: %v", name, err)
		}
		return value
	}
	bucket := y.s3.Open(y.t, remote.Options{ReadOnly: true})
	objects, err := bucket.List(y.t.Context(), "")
	succeeded(y.t, err)
	w := weekFigures{
		diskUsed: float64(disks[0].Size-disks[0].Free) / MB, storeUsed: float64(disks[0].Store) / MB,
		agentHeap: metric("go_memstats_heap_alloc_bytes") / MB, agentResident: metric("process_resident_memory_bytes") / MB,
		agentRoutines: metric("go_goroutines"), agentFiles: metric("process_open_fds"),
		stateSize: float64(len(y.backedUpState(bucket))) / kB, remoteRequests: float64(y.requests.Swap(0)) / week,
	}
	for _, o := range objects {
		w[remoteUsed] += float64(o.Size) / MB
	}
	return w
}

// backedUpState returns the checkpoint in the newest backup. A node writes its own too seldom.
func (y *yearSite) backedUpState(bucket remote.Store) []byte {
	const scope = "state"
	ctx := y.t.Context()
	text, err := os.ReadFile(y.owner.file("recovery.key"))
	succeeded(y.t, err)
	key, err := trust.ParseRecoveryKey(string(text))
	succeeded(y.t, err)
	keys, err := repository.Unlock(ctx, bucket, key.Identity, key.Signer.Public().(ed25519.PublicKey), false)
	succeeded(y.t, err)
	repo, err := repository.Open(ctx, bucket, keys.Ring, repository.Options{ReadOnly: true})
	succeeded(y.t, err)
	backup, _, err := repo.Newest(ctx)
	succeeded(y.t, err)
	item := backup.Items[slices.IndexFunc(backup.Items, func(i repository.Item) bool { return i.Scope == scope })]
	checkpoint, err := repo.Bytes(ctx, scope, item.Roots[0])
	succeeded(y.t, err)
	return checkpoint
}
