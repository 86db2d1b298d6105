package state

// DataAttribute is the attribute of a node with the absolute path of its data directory, which the node itself announces.
const DataAttribute = "data"

// Attributes that a node announces of itself, beside those that its operator gave it.
const (
	AttrOS       = "os"
	AttrArch     = "arch"
	AttrCores    = "cores"
	AttrMemory   = "memory"    // bytes
	AttrDisk     = "disk"      // bytes of the file system that has its data
	AttrDiskFree = "disk_free" // bytes of it that are free, roughly
	AttrModules  = "modules"   // types whose programs are there, with commas between
	AttrServers  = "servers"   // types for which a database server answers at its usual place, with commas between; or None
	AttrDysnomia = "dysnomia"  // paths of modules with Dysnomia's protocol, with commas between; or None
	AttrLimits   = "limits"    // resources to which it holds services, with commas between; or None
	AttrRoot     = "root"      // "yes" if services may run as root there, else "no"
	AttrAllows   = "allows"    // capabilities and paths that services may have there, with commas between; or None
	AttrImages   = "images"    // "yes" if container images run there, and programs with ports of their own, else "no"
	AttrLacks    = "lacks"     // programs that services required and that are not there, with commas between
)

// None is the value of AttrLimits where nothing holds services to their resources, and of AttrDysnomia without modules, and of AttrServers without servers.
const None = "none"

// FactNames returns the attributes that every node finds out itself, in order.
func FactNames() []string {
	return []string{AttrAllows, AttrArch, AttrCores, DataAttribute, AttrDisk, AttrDiskFree, AttrDysnomia, AttrImages, AttrLimits, AttrMemory, AttrModules, AttrOS, AttrRoot, AttrServers}
}
