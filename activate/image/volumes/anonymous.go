package volumes

import (
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Replicas and jobs cannot have managed data of their own. So each of their anonymous volumes is a service of type volume, whose name follows from
// the container's service and path.

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// AnonymousName returns the name of the volume service that holds the anonymous volume of a service at a clean, absolute path. Data is looked up by
// this name, so it must never change.
func AnonymousName(service, at string) string {
	name := state.AnonymousVolumePrefix + strings.TrimSuffix(notInName.ReplaceAllString(service+strings.ToLower(at), "-"), "-")
	isUnambiguous := strings.ReplaceAll(strings.TrimPrefix(name, state.AnonymousVolumePrefix), "-", "/") == service+at
	if isUnambiguous && len(name) <= state.MaxNameLength {
		return name
	}
	suffix := "-" + shortHash(service+at)
	return strings.TrimSuffix(name[:min(len(name), state.MaxNameLength-len(suffix))], "-") + suffix
}

// IsAnonymousName reports whether a volume service of a Compose project got its name from AnonymousName.
func IsAnonymousName(volume string) bool {
	return strings.HasPrefix(volume, state.AnonymousVolumePrefix)
}

func shortHash(text string) string { return fmt.Sprintf("%.4x", sha256.Sum256([]byte(text))) }

// AnonymousDir returns the name that an anonymous volume has in a service's own data. If the path is no valid name for a volume block, the translation
// of a Compose file makes one that ends with the path's hash.
func (d StateDir) AnonymousDir(at string) string {
	entries, _ := os.ReadDir(string(d)) // a service without data has no directory
	for _, e := range entries {
		if e.IsDir() && strings.HasSuffix(e.Name(), shortHash(at)) {
			return e.Name()
		}
	}
	return image.VolumeDir(at)
}

// Obstacle says why the files of an anonymous volume cannot follow it between its service's own data and a volume service. It is empty if they can.
type Obstacle string

// The values of Obstacle.
const (
	OtherNode   Obstacle = "other-node"   // the service leaves the node that has the files
	OtherDisk   Obstacle = "other-disk"   // the files would have to leave a mirror, or reach one in the data of their service
	WhileInUse  Obstacle = "while-in-use" // the files must be copied to a mirror, but old replicas would go on writing to them
	PlaceIsUsed Obstacle = "place-used"   // the new place has data from an earlier deployment
)

// newPlaceOfAnonymous returns the mount that replaces old, if the change moves an anonymous volume from one of its two places to the other.
func (c Change) newPlaceOfAnonymous(old state.Bind) (next state.Bind, ok bool) {
	i := slices.IndexFunc(c.New, func(b state.Bind) bool { return b.At == old.At })
	if i < 0 {
		return next, false
	}
	next = c.New[i]
	name := AnonymousName(c.Service, old.At)
	return next, old.Own != "" && next.Shared == name || old.Shared == name && next.Own != ""
}

// obstacleTo returns why the first start cannot fetch the files of an anonymous volume for the mount next.
func (c Change) obstacleTo(next state.Bind, d Disk) Obstacle {
	if c.Obstacle == "" && !d.IsNew(next) {
		return PlaceIsUsed
	}
	return c.Obstacle
}

func (o Orphan) describeObstacle(service string) (wayOut string) {
	switch o.Obstacle {
	case OtherNode:
		return "first deploy " + service + " with a placement on the node where it last ran, and move it afterwards"
	case OtherDisk:
		return "change the mirror setting and the replicas of " + service + " in separate deployments"
	case WhileInUse:
		return "first run isonomia stop " + service + ", so that its files can be copied to the mirror"
	}
	if o.Volume.Own == "" {
		return "keep the replicas of " + service + " on one node, where it can go on using " + o.Volume.Shared
	}
	return "first delete the older data that would replace them: isonomia gc --service " + AnonymousName(service, o.Volume.At)
}
