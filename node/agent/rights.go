package agent

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// checkRights refuses an instance that asks for more than this node's own configuration allows.
func (i *instances) checkRights(_ context.Context, s *state.State, r state.Instance) error {
	if len(r.Spec.Settings) > 0 { // secrets and places of packages are filled in only here
		r.Spec.Settings = i.of(s, r.InstanceSpec, r.Claim).Settings
	}
	asked, allowed := rights.Of(r.Spec), i.cfg.Allowed.Now()
	if filepath.IsAbs(asked.Link) { // a package that is shown in an allowed place may have links that lead out of it
		dir, name := filepath.Split(filepath.Clean(asked.Link))
		asked.Link = filepath.Join(statedir.RealPath(dir), name)
		allowed.Paths = slices.Clone(allowed.Paths)
		for _, dir := range slices.Concat(allowed.Paths, rights.LinkDirs) {
			if real := statedir.RealPath(dir); real != dir {
				allowed.Paths = append(allowed.Paths, real)
			}
		}
	}
	return cmp.Or(refusal(i.cfg.Name, allowed, asked), checkStandardSymlinkMounts(i.cfg.Name, allowed, asked), checkID(allowed, r.Spec.UID), checkAccounts(allowed, r.Spec))
}

// checkModule refuses to have a module work as root, by the settings of an instance, where this node does not allow that. An instance that never
// started is stopped and saved, too.
func (i *instances) checkModule(in activate.Instance) error {
	return refusal(i.cfg.Name, i.cfg.Allowed.Now(), rights.Asked{Root: rights.Of(state.Spec{Type: in.Type, Settings: in.Settings}).Root})
}

// checkAccounts refuses users that are as good as root: the agent's group may use its socket. The name root has rules of its own.
func checkAccounts(allowed rights.Allowed, s state.Spec) error {
	for _, name := range []string{s.User, s.Settings[types.PostgreSQLUsername.String()], s.Settings[types.MySQLUsername.String()]} {
		if name == "" || name == "root" || allowed.Root || os.Geteuid() != 0 {
			continue
		}
		if u, err := user.Lookup(name); err == nil && (u.Uid == "0" || u.Gid == "0" || u.Gid == strconv.Itoa(os.Getegid())) {
			return fmt.Errorf("user %s has the same user id or group as this node's agent: choose another user (or run isonomia node allow --allow-root on this node)", name)
		}
	}
	return nil
}

// firstFreeID is the lowest id that distributions do not keep for the system.
const firstFreeID = 1000

// checkID refuses a service's number that means something on this machine: the service gets that user and that group. 0 stands for no number.
func checkID(allowed rights.Allowed, id int) error {
	if allowed.Root || id == 0 || os.Geteuid() != 0 {
		return nil
	}
	whose := holderOfID(id)
	if whose == "" && id >= firstFreeID && id != parked.UID && id != handoff.UID && id != os.Getegid() {
		return nil
	}
	return fmt.Errorf("the service's user id %d belongs to %s on this node: choose another range of user ids in the model's 'ids \"uids\"' block (or run isonomia node allow --allow-root on this node)", id, cmp.Or(whose, "the system"))
}

// fileVersion differs after a file was written to or replaced.
type fileVersion struct {
	inode   uint64
	size    int64
	changed syscall.Timespec
}

func versionOf(path string) fileVersion {
	var st syscall.Stat_t
	_ = syscall.Stat(path, &st) // a missing file has the zero version
	return fileVersion{st.Ino, st.Size, st.Ctim}
}

// accounts has the numbers that occur in the present /etc/passwd and /etc/group; nil if one of them cannot be read.
var accounts memo.Last[[2]fileVersion, map[int]bool]

func readAccounts([2]fileVersion) map[int]bool {
	numbers := map[int]bool{}
	for _, path := range []string{"/etc/passwd", "/etc/group"} {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		for field := range strings.SplitSeq(string(text), ":") {
			if n, err := strconv.Atoi(field); err == nil {
				numbers[n] = true
			}
		}
	}
	return numbers
}

// holderOfID names the group or the user that has an id on this machine; "" if none has.
func holderOfID(id int) string {
	if accountsAreFiles { // each look-up would read both files, and most ids are in neither
		if numbers := accounts.Get([2]fileVersion{versionOf("/etc/passwd"), versionOf("/etc/group")}, readAccounts); numbers != nil && !numbers[id] {
			return ""
		}
	}
	if g, err := user.LookupGroupId(strconv.Itoa(id)); err == nil {
		return "the group " + g.Name
	}
	if u, err := user.LookupId(strconv.Itoa(id)); err == nil {
		return "the user " + u.Username
	}
	return ""
}

func refusal(node string, allowed rights.Allowed, asked rights.Asked) error {
	if why := allowed.Refusal(asked); why != "" {
		return fmt.Errorf("this node %s (%s)", why, rights.Command(node, allowed.Missing(asked)...))
	}
	return nil
}

// linkDirs returns activate.Spec.LinkDirs.
func linkDirs(allowed rights.Allowed) []string {
	if allowed.Root {
		return nil
	}
	return slices.Concat(allowed.Paths, rights.LinkDirs)
}

// parked owns the files of a service whose user id was given to another system. No service gets that number.
var parked = statedir.Owner{UID: math.MaxInt32, GID: math.MaxInt32}

// parkFormer handles a reused user id: it gives the files of other systems' undeployed services with that id to parked. Those services get
// their files back at their next start.
func (i *instances) parkFormer(ctx context.Context, s *state.State, r state.Instance) error {
	systems, _ := os.ReadDir(i.dir.state("", ""))
	if r.Spec.UID == 0 || !slices.ContainsFunc(systems, func(e os.DirEntry) bool { return e.Name() != r.System }) {
		return nil
	}
	owned, err := i.owners.Join(ctx, i.dataDirsByOwner)
	if err != nil {
		return err
	}
	here := func(o state.Instance) bool {
		return o.Node == r.Node && (o.Spec.UID == r.Spec.UID || o.Spec.User != "" && o.Phase.Alive())
	}
	for _, name := range owned[r.Spec.UID] {
		if name.system == r.System || slices.ContainsFunc(s.ServiceInstances(name.system, name.service), here) {
			continue
		}
		dir := i.dir.state(name.system, name.service)
		if o, _ := statedir.OwnerAt(dir); o != nil && o.UID == r.Spec.UID { // its service may have started since the scan
			if err := statedir.Adopt(dir, &parked); err != nil {
				return err
			}
		}
	}
	return nil
}

// stateName names the state directory of a service.
type stateName struct{ system, service string }

// statesByOwner returns the state directories of this node, by user id.
func statesByOwner(dir paths) map[int][]stateName {
	owned := map[int][]stateName{}
	systems, _ := os.ReadDir(dir.state("", ""))
	for _, system := range systems {
		services, _ := os.ReadDir(dir.state(system.Name(), ""))
		for _, service := range services {
			for _, name := range dir.userOwnedPaths(system.Name(), service.Name()) {
				if o, _ := statedir.OwnerAt(dir.state(system.Name(), name)); o != nil {
					owned[o.UID] = append(owned[o.UID], stateName{system.Name(), name})
				}
			}
		}
	}
	return owned
}
