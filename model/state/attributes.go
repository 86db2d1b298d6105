package state

// DataAttribute is the attribute of a node with the absolute path of its data directory, which the node itself announces.
const DataAttribute = "data"

// Attributes that a node announces about itself, in addition to those that its operator set.
const (
	AttrOS       = "os"
	AttrArch     = "arch"
	AttrCores    = "cores"
	AttrMemory   = "memory"    // bytes
	AttrDisk     = "disk"      // bytes of the file system that has its data
	AttrDiskFree = "disk_free" // bytes of it that are free, roughly
	AttrModules  = "modules"   // types whose programs are installed, separated by commas
	AttrServers  = "servers"   // types whose database server answers at its default address, separated by commas; or None
	AttrDysnomia = "dysnomia"  // paths of modules with Dysnomia's protocol, with commas between; or None
	AttrLimits   = "limits"    // resources whose limits it can enforce, separated by commas; or None
	AttrRoot     = "root"      // "yes" if services may run as root there, else "no"
	AttrAllows   = "allows"    // capabilities and paths that services may have there, with commas between; or None
	AttrImages   = "images"    // "yes" if it can run container images and programs with Launch.Own, else "no"
	AttrLacks    = "lacks"     // programs that services required and that are missing, separated by commas
)

// AttrRole stands for a node's Role in constraints. No node announces it, because a worker could claim to be a manager.
const AttrRole = "node.role"

// AttrServerVersions lists the node's database servers that deployed models use, each with its product and version; or None.
const AttrServerVersions = "server_versions"

// AttrNetwork is "yes", or absent. Models do not see it, so no expression changes when an upgrade brings it.
const AttrNetwork = "isonomia_network"

// Redirects reports whether the node's keeper redirects the connections of services, and closes ports.
func (n Node) Redirects() bool { return n.Attributes[AttrNetwork] == "yes" }

// None is the value of AttrLimits, AttrDysnomia, AttrServers and AttrAllows for an empty list.
const None = "none"

// FactNames returns the sorted names of the attributes that every node detects by itself.
func FactNames() []string {
	return []string{AttrAllows, AttrArch, AttrCores, DataAttribute, AttrDisk, AttrDiskFree, AttrDysnomia, AttrImages, AttrLimits, AttrMemory, AttrModules, AttrOS, AttrRoot, AttrServerVersions, AttrServers}
}
