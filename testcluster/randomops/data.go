package randomops

import "fmt"

// Data names a data set. Its container mounts it at /mnt/NAME.
type Data string

// Kind is a way in which a Compose file gives a service a place for data.
type Kind struct {
	source      string // of the mount, as a format for the data set's name
	declaration string // its entry under the file's volumes, if it needs one
	internal    string // Isonomia's name for it, as a format

	DeletedByDown bool // down --volumes deletes it
	InCheckout    bool // every checkout has a directory of its name
	Imported      bool // the first deployment needs --import
}

var (
	namedVolume      = Kind{source: "%s", declaration: "{}", internal: "volume-%s", DeletedByDown: true}
	projectDirectory = Kind{source: "./%s", internal: "dir-%s", InCheckout: true}
	externalVolume   = Kind{source: "%s", declaration: "{external: true}", internal: "volume-%s", Imported: true}
)

// DataSet is a place to which one service writes records.
type DataSet struct {
	Name    Data
	Service Service
	Kind
	optional bool // edits add and remove it
}

// DataSets is all data of the project.
var DataSets = []DataSet{
	{Name: "orders", Service: Web, Kind: namedVolume},
	{Name: "files", Service: Web, Kind: projectDirectory},
	{Name: "cache", Service: Web, Kind: namedVolume, optional: true},
	{Name: "rows", Service: DB, Kind: namedVolume},
	{Name: "archive", Service: DB, Kind: externalVolume},
	{Name: "queue", Service: Worker, Kind: namedVolume},
}

// Source is the data set's name in the Compose file and in commands.
func (d DataSet) Source() string { return fmt.Sprintf(d.source, d.Name) }

// Internal is the data set's name in Isonomia's JSON.
func (d DataSet) Internal() string { return fmt.Sprintf(d.internal, d.Name) }
