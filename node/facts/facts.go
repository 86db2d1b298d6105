// Package facts collects the attributes that a node announces in State, for use in placement. The leader composes again
// whenever one changes, so sizes are rounded.
package facts

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/bits"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/modules/dysnomia"
	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// sizeDigits is how many binary digits of a size are announced: the number is less than a hundredth too low.
const sizeDigits = 7

// Of returns this machine's facts, under the names that models use. dir is the data directory, and announced holds the
// last announced facts. The operator's attributes, own, override facts, except for the data directory: the paths of
// states are derived from it.
func Of(dir string, own, announced map[string]string, allowed rights.Allowed) map[string]string {
	out := map[string]string{state.AttrOS: runtime.GOOS, state.AttrArch: runtime.GOARCH, state.AttrCores: strconv.Itoa(runtime.NumCPU()),
		state.AttrModules: strings.Join(agent.AvailableTypes(), ",")}
	allowed.Announce(out)
	out[state.AttrLimits] = cmp.Or(announced[state.AttrLimits], state.None)
	if held, err := limits(); err == nil {
		out[state.AttrLimits] = cmp.Or(strings.Join(held, ","), state.None)
	}
	out[state.AttrDysnomia] = cmp.Or(strings.Join(dysnomia.Installed(), ","), state.None)
	out[state.AttrServers] = cmp.Or(strings.Join(servers(), ","), state.None)
	out[state.AttrServerVersions] = cmp.Or(announced[state.AttrServerVersions], state.None) // until the agent has asked them
	maps.Copy(out, agent.Installations(context.Background()))
	out[state.AttrImages] = map[bool]string{true: "yes", false: "no"}[confine.CanView()]
	if err := drbd.Installed(); err != nil && len(drbd.MissingPackages()) == 0 {
		out[inventory.AttrNoMirror] = err.Error()
	}
	if total, err := memory(); err == nil {
		out[state.AttrMemory] = strconv.FormatUint(roundSize(withinLimit(total, uint64(capacity.Memory()), announced[state.AttrMemory]), sizeDigits), 10)
	}
	if has, err := disk.SpaceAt(dir); err == nil {
		out[state.AttrDisk] = strconv.FormatUint(roundSize(uint64(has.Size), sizeDigits), 10)
		out[state.AttrDiskFree] = steadyFree(uint64(has.Free), announced[state.AttrDiskFree])
	}
	maps.Copy(out, own)
	out[state.DataAttribute] = dir
	return out
}

// servers returns the types for which a database server has its socket where it usually is.
func servers() (names []string) {
	for typ, socket := range map[string]string{types.PostgreSQL: filepath.Join(types.PostgreSQLRuntimeDir.In(nil), ".s.PGSQL."+types.PostgreSQLPort.In(nil)),
		types.MySQL: types.MySQLSocket.In(nil)} {
		if fi, err := os.Stat(socket); err == nil && fi.Mode()&os.ModeSocket != 0 {
			names = append(names, typ)
		}
	}
	slices.Sort(names)
	return names
}

// memory returns the machine's memory in bytes.
func memory() (uint64, error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0, fmt.Errorf("ask for memory: %w", err)
	}
	return uint64(info.Totalram) * uint64(info.Unit), nil
}

// withinLimit returns the memory to announce in a container. A limit never lowers what was announced: services would have to move.
func withinLimit(machine, limit uint64, announced string) uint64 {
	before, _ := strconv.ParseUint(announced, 10, 64)
	return min(machine, max(limit, before))
}

// roundSize rounds down to so many binary digits.
func roundSize(n uint64, digits int) uint64 {
	if drop := bits.Len64(n) - digits; drop > 0 {
		return n >> drop << drop
	}
	return n
}

// steadyFree returns the free space to announce: rounded down to two binary digits (..., 2, 3, 4, 6, 8 GiB, ...). The
// announced value stays until the free space is a twentieth beyond the next step. So a log that grows and is cut does
// not make the cluster compose again and again.
func steadyFree(free uint64, announced string) string {
	last, err := strconv.ParseUint(announced, 10, 64)
	for _, n := range []uint64{free - free/20, free + free/20} {
		if err == nil && roundSize(n, 2) == last {
			return announced
		}
	}
	return strconv.FormatUint(roundSize(free, 2), 10)
}

// FreeToAnnounce returns how many bytes must be free for a node to announce at least so many.
func FreeToAnnounce(announced int64) int64 {
	if announced <= 0 {
		return 0
	}
	below := roundSize(uint64(announced-1), 2)
	step := below + 1<<max(bits.Len64(below)-2, 0)
	return int64(step + step/16) // see steadyFree
}

// limits is looked up once: that reads all mounts several times, which was a twentieth of what an idle agent did.
var limits = feature.OnceValue(confine.Held)
