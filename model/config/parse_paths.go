package config

import "path"

// Values of the attribute path_owners.
const (
	OwnersOfNode    = "node"
	OwnersOfService = "service"
)

// nodePathsAttribute notes Model.NodePathsAttribute.
func (p *parser) nodePathsAttribute(a *attribute) *attribute {
	if a != nil && p.model.NodePathsAttribute.Name == "" {
		p.model.NodePathsAttribute = Named{a.name, a.nameAt}
	}
	return a
}

// sidecarAttribute notes Model.SidecarAttribute.
func (p *parser) sidecarAttribute(a *attribute) *attribute {
	if a != nil && p.model.SidecarAttribute.Name == "" {
		p.model.SidecarAttribute = Named{a.name, a.nameAt}
	}
	return a
}

// nodePaths reads what a run block says about the files of the node.
func (p *parser) nodePaths(d *serviceDecl, c content) {
	d.Run.PathOwners = p.read.oneOf(p.nodePathsAttribute(c.has("path_owners")), []string{OwnersOfNode, OwnersOfService}, "", "path_owners cannot be %q")
	d.Run.Launch.Container.LocalTime = p.read.boolOf(p.nodePathsAttribute(c.has("local_time")), false)
	for _, dir := range p.read.stringsOf(p.nodePathsAttribute(c.has("shared_paths")), nil) {
		if !path.IsAbs(dir.text) {
			p.rep.fail(dir.at, `Write a directory of the nodes, such as "/mnt/nas".`, "%.80q cannot be a shared path", dir.text)
		}
		d.Run.SharedPaths = append(d.Run.SharedPaths, dir.text)
	}
}
