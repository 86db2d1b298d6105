package config

import (
	"path"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/rights"
)

// Values of the attribute path_owners.
const (
	OwnersOfNode    = "node"
	OwnersOfService = "service"
)

func (p *parser) readHostPathSettings(d *serviceDecl, c content) {
	d.Run.PathOwners = p.read.oneOf(c.has("path_owners"), []string{OwnersOfNode, OwnersOfService}, "", "path_owners cannot be %q")
	d.Run.Launch.Container.LocalTime = p.read.boolOf(c.has("local_time"), false)
	for _, dir := range p.read.stringsOf(c.has("shared_paths"), nil) {
		if !path.IsAbs(dir.text) {
			p.rep.fail(dir.at, `Write a directory of the nodes, such as "/mnt/nas".`, "%.80q cannot be a shared path", dir.text)
		}
		d.Run.SharedPaths = append(d.Run.SharedPaths, dir.text)
	}
}

// readCreatePathsAttribute reads the attribute create_paths. The mounts must have been read first.
func (p *parser) readCreatePathsAttribute(d *serviceDecl, c content) {
	mounts := rights.Mounts(d.Run.Launch)
	for _, dir := range p.read.stringsOf(c.has("create_paths"), nil) {
		name := path.Clean(dir.text)
		if !slices.ContainsFunc(mounts, func(m rights.Mount) bool { return m.From == name }) {
			p.rep.fail(dir.at, "Write the path of the node as it is in mounts, before the colon.", "%.80q is in create_paths, but service %q does not mount it", dir.text, d.Name)
		}
		d.Run.CreatePaths = append(d.Run.CreatePaths, name)
	}
}
