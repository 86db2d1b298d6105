package plan

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// permissionHint returns lines with the command after which a service would get the nodes that it lacks, or "" if no node refuses it only for want of a
// permission. The command has all that the system's services need on those nodes, so that one command is enough.
func (c *composer) permissionHint(s *config.Service, lacking int) string {
	var names []string
	var asked rights.Asked
	var missing []rights.Permission
	// The nodes that have the service's data or its earlier instances come first, because it would not start on others.
	for _, id := range slices.Concat(c.holds[s.Name].nodes, c.previous[s.Name], c.nodes) {
		name := c.in.State.NodeName(id)
		if len(names) >= lacking || slices.Contains(names, name) || !c.lacksOnlyPermissions(s, id) {
			continue
		}
		names = append(names, name)
		for _, other := range c.services {
			if c.lacksOnlyPermissions(other, id) {
				asked = asked.And(c.rightsAsInDocker(other, id))
			}
		}
		missing = append(missing, rights.Announced(c.in.State.Nodes.At(id).Attributes).Missing(asked)...)
	}
	if len(names) == 0 {
		return ""
	}
	missing = rights.Allowed{}.With(missing...).Permissions()
	hint := fmt.Sprintf("To allow what the services need on %s, run:\n  %s", strings.Join(names, " and "), rights.Command(strings.Join(names, " "), missing...))
	if slices.ContainsFunc(missing, func(p rights.Permission) bool { return p.Kind == rights.KindOwners }) {
		hint += "\nAs under Docker, root in the containers is then the machine's root for the files in those paths."
	}
	if dirs := c.directoriesForVolumes(asked, missing); len(dirs) > 0 {
		hint += fmt.Sprintf("\nOr keep the data in volumes, which need no permission and can move to other nodes. Add this at the top of the Compose file, or extend the list there:\n"+
			"  x-isonomia: {volumes_below: [%s]}", strings.Join(dirs, ", "))
	}
	return hint + "\n"
}

// lacksOnlyPermissions reports whether a node denies a service its rights, and would take the service otherwise.
func (c *composer) lacksOnlyPermissions(s *config.Service, node string) bool {
	return c.whyNotAllowed(s, node) != "" && c.in.State.Nodes.At(node).Takes() && c.mismatchOfNode(s, node) == "" && c.mismatchOfNeeds(s, node) == ""
}

// whyNotAllowed returns why a node does not give a service the rights that it asks for, whatever its settings are; "" if it does.
func (c *composer) whyNotAllowed(s *config.Service, node string) string {
	asked, some := asks(s)
	if !some {
		return ""
	}
	asked.Owners = c.pathsWithNodeUserIDs(s, node)
	if why := c.in.deniedRights(s, asked, node); why != "" {
		return "the node " + why
	}
	return ""
}

// rightsAsInDocker returns what a service asks for, with the node's user ids in the data paths to which it writes, unless other ids were chosen.
// Without those ids, a container could not change the files that are already there.
func (c *composer) rightsAsInDocker(s *config.Service, node string) rights.Asked {
	asked, _ := asks(s)
	asked.Owners = c.pathsWithNodeUserIDs(s, node)
	for _, m := range asked.Mounts {
		if s.IsContainer() && !m.ReadOnly && rights.IsDataPath(m.From) && c.hostPathUserIDMode(s, m, node) == "" {
			asked.Owners = append(asked.Owners, m.From)
		}
	}
	return asked
}

// directoriesForVolumes returns the value of volumes_below that would replace the refused paths to which a Compose project writes, quoted for YAML.
func (c *composer) directoriesForVolumes(asked rights.Asked, missing []rights.Permission) (dirs []string) {
	if !c.in.Model.IsCompose() {
		return nil
	}
	var written []string
	for _, m := range asked.Mounts {
		isRefused := slices.ContainsFunc(missing, func(p rights.Permission) bool {
			return p.Includes(rights.Permission{Kind: rights.KindPath, Value: m.From})
		})
		if isRefused && !m.ReadOnly && rights.IsDataPath(m.From) {
			written = append(written, m.From)
		}
	}
	written = rights.OutermostPaths(written)
	for _, dir := range written {
		parent := path.Dir(dir)
		isSibling := func(other string) bool { return other != dir && path.Dir(other) == parent }
		isOnlyRead := func(m rights.Mount) bool { return m.Within(parent) && !m.Within(written...) }
		if strings.Count(parent, "/") > 1 && rights.IsDataPath(parent) && slices.ContainsFunc(written, isSibling) && !slices.ContainsFunc(asked.Mounts, isOnlyRead) {
			dir = parent
		}
		dirs = append(dirs, dir)
	}
	dirs = rights.OutermostPaths(dirs)
	for i, dir := range dirs {
		if strings.ContainsAny(dir, ` ,[]{}#"'$`) {
			dirs[i] = "'" + strings.NewReplacer("'", "''", "$", "$$").Replace(dir) + "'"
		}
	}
	return dirs
}

// commandToAllowUpstream returns the command that lets all nodes which serve an ingress forward to an external server.
func (c *composer) commandToAllowUpstream(in state.Ingress, address string) string {
	var names []string
	for _, id := range c.nodes {
		if n := c.in.State.Nodes.At(id); c.in.State.IsMember(id) && n.Serves(c.in.System, in) && !n.Down && !rights.Announced(n.Attributes).AllowsUpstream(address) {
			names = append(names, n.Name)
		}
	}
	return rights.Command(strings.Join(names, " "), rights.Permission{Kind: rights.KindUpstream, Value: address})
}
