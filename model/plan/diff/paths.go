package diff

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// PathFacts is what a node reports about a host path that a container is going to mount.
type PathFacts struct {
	Missing  bool        `json:"missing,omitempty"`
	Link     bool        `json:"link,omitempty"`     // a component of the path is a symbolic link
	HasData  bool        `json:"has_data,omitempty"` // the path is a directory or file that is not empty
	Unmapped bool        `json:"unmapped,omitempty"` // the path's file system is known to lack idmapped mounts
	UID      int         `json:"uid"`
	GID      int         `json:"gid"`
	Mode     fs.FileMode `json:"mode"`
	Owners   []int       `json:"owners,omitempty"` // user ids that own the first entries of the directory

	// Creatable reports that the node would create the missing path. Otherwise WhyNotCreatable has the reason.
	Creatable       bool   `json:"creatable,omitempty"`
	WhyNotCreatable string `json:"why_not_creatable,omitempty"`
}

// PathProblem describes why a container may be unable to use a host path.
type PathProblem struct {
	Text, Hint string
	Fatal      bool // the problem would keep the container from starting
	Abandons   bool // the container would start without its data
}

// JudgePath returns the worst problem with mounting a host path, or the zero value. facts has the report of each node that answered, by node id. user
// is the container's user, as in Container.User.
func (p *Plan) JudgePath(s *state.State, u PathUse, facts map[string]PathFacts, user string) PathProblem {
	service, where := u.Instance.Service, u.From+" on "+s.NodeName(u.Instance.Node)
	here, answered := facts[u.Instance.Node]
	switch {
	case !answered:
		return PathProblem{Text: "the host path " + where + " was not checked for existence and permissions", Hint: "The node has not answered."}
	case here.Link:
		return PathProblem{Text: where + " contains a symbolic link", Hint: "Run realpath on that node, and mount the path that it prints.", Fatal: true}
	}
	willBeCreated := here.Creatable && slices.Contains(u.Instance.NewPaths, u.From)
	for _, id := range slices.Concat(u.Former, u.Choices) {
		there, answered := facts[id]
		if mayHaveData := there.HasData || !answered && slices.Contains(u.Former, id); mayHaveData && !here.HasData && !p.mayOtherInstanceCreatePath(u) {
			return PathProblem{Text: fmt.Sprintf("%s would find no data in %s, and its data seems to be on %s", service, where, s.NodeName(id)), Fatal: here.Missing && !willBeCreated, Abandons: true,
				Hint: fmt.Sprintf("Copy the data first, or pin the service to %[1]s. In a Compose file: x-isonomia: {placement: {nodes: [%[1]s]}}.", s.NodeName(id))}
		}
	}
	if rival := p.otherServiceCreatingPath(u); willBeCreated && rival != "" {
		return PathProblem{Text: fmt.Sprintf("%s does not exist, and will be created as an empty directory that %s cannot write to if %s starts first", where, service, rival),
			Hint: "If that path should have data already, mount its disk first. To share the directory, use a named volume, or run this before you deploy: " + u.commandToAllowOwners(s)}
	}
	if willBeCreated {
		return PathProblem{Text: fmt.Sprintf("%s, which %s mounts, does not exist, and will be created as an empty directory", where, service),
			Hint: "If that path should have data already, mount its disk first."}
	}
	if here.Missing {
		text := fmt.Sprintf("%s, which %s mounts, does not exist", where, service)
		if here.WhyNotCreatable != "" {
			text += ", and is not created because " + here.WhyNotCreatable
		}
		return PathProblem{Text: text, Hint: "Create the path on that node, or mount the disk that contains it.", Fatal: !p.mayOtherInstanceCreatePath(u)}
	}
	return u.checkPermissions(s, where, here, user)
}

func (p *Plan) mayOtherInstanceCreatePath(u PathUse) bool {
	return slices.ContainsFunc(p.Added, func(r state.InstanceSpec) bool {
		seesNode := !r.Spec.Launch.Image && r.Spec.Type != types.Volume && r.Spec.Type != types.Package
		writesAbove := r.Service != u.Instance.Service && slices.ContainsFunc(r.Spec.Launch.Writes(), func(dir string) bool { return dir != u.From && u.Within(dir) })
		return r.Node == u.Instance.Node && (seesNode || writesAbove)
	})
}

// checkPermissions checks the owner and mode of a host path. Its problems are never fatal: an ACL may allow more than the mode, and the program may
// need only a subdirectory.
func (u PathUse) checkPermissions(s *state.State, where string, f PathFacts, user string) PathProblem {
	r := u.Instance
	verb, need := "write to", fs.FileMode(0o2)
	if u.ReadOnly {
		verb, need = "read", 0o4
	}
	denied := fmt.Sprintf("%s cannot %s %s, which belongs to %d:%d with mode %03o", r.Service, verb, where, f.UID, f.GID, f.Mode.Perm())
	if f.Unmapped || !slices.Contains(rights.NodeOwners(r.Spec.Launch), u.From) {
		switch {
		case f.modePermits(need, r.Spec.UID, f.GID == r.Spec.UID):
			return PathProblem{}
		case f.Unmapped:
			return PathProblem{Text: denied, Hint: fmt.Sprintf("The file system of that path cannot map user ids, so give user %d access to the path.", r.Spec.UID)}
		}
		return PathProblem{Text: denied, Hint: "To let the container use the machine's own user ids, set path_owners to node, and run: " + u.commandToAllowOwners(s)}
	}
	if r.Spec.UID != 0 && (f.UID == r.Spec.UID || slices.Contains(f.Owners, r.Spec.UID)) {
		return PathProblem{Text: fmt.Sprintf("%s contains files owned by %d, the user id that %s has used for this path until now", where, r.Spec.UID, r.Service),
			Hint: "Use chown to give the files to the user that runs in the container, or set path_owners to service."}
	}
	name, group, _ := strings.Cut(user, ":")
	uid, _ := strconv.Atoi(name) // a user name is not checked, because only the image knows its uid
	gid, unknown := strconv.Atoi(group)
	mayBeInGroup := unknown != nil || gid == f.GID || r.Spec.Launch.Container.Groups != ""
	if uid == 0 || f.modePermits(need, uid, mayBeInGroup) {
		return PathProblem{}
	}
	return PathProblem{Text: denied, Hint: fmt.Sprintf("The service runs as %s. Change the service's user, or the owner of the path.", user)}
}

func (u PathUse) commandToAllowOwners(s *state.State) string {
	return rights.Command(s.NodeName(u.Instance.Node), rights.Permission{Kind: rights.KindOwners, Value: u.From})
}

// modePermits reports whether the path's mode gives a user a permission. need uses the lowest bits: 0o4 to read, 0o2 to write.
func (f PathFacts) modePermits(need fs.FileMode, uid int, inGroup bool) bool {
	if f.Mode.IsDir() {
		need |= 0o1
	}
	switch {
	case uid == f.UID:
		need <<= 6
	case inGroup:
		need <<= 3
	}
	return f.Mode&need == need
}

// PathUse is a host path that a container mounts for the first time on a node, or with different user ids.
type PathUse struct {
	rights.Mount
	Instance state.InstanceSpec
	// Former lists the nodes on which the service used this path until now. If there are none, Choices lists the other nodes it could run on.
	Former, Choices []string
}

// otherServiceCreatingPath returns another service that may create the path to which u writes, or "". A new directory belongs to the service
// that starts first, and two services have different ids there unless both use the node's.
func (p *Plan) otherServiceCreatingPath(u PathUse) string {
	if u.ReadOnly || slices.Contains(rights.NodeOwners(u.Instance.Spec.Launch), u.From) {
		return ""
	}
	idsOf := func(r state.InstanceSpec) string { return cmp.Or(r.Spec.Launch.Container.NetworkOf, r.Service) } // containers that share a network namespace also share their user ids
	for _, other := range p.Paths {
		if r := other.Instance; r.Node == u.Instance.Node && idsOf(r) != idsOf(u.Instance) && slices.Contains(r.NewPaths, u.From) {
			return r.Service
		}
	}
	return ""
}
