package randomops

import (
	"fmt"
	"slices"
)

// Data names a data set. A container mounts it at /mnt/NAME.
type Data string

// Kind is a way in which a project gives a service a place for data.
type Kind struct {
	source      string // of the mount, as a format for the data set's name; empty if it is named after its service
	target      string // what is mounted below /mnt/NAME, if not the directory itself
	declaration string // its entry under the file's volumes, if it needs one
	internal    string // Isonomia's name for it, as a format
	directory   string // where a process finds it; only HCL models have such kinds

	DeletedByDown bool   // down --volumes deletes it
	inCheckout    string // what every checkout has, as a format; a directory ends with a slash
	Imported      bool   // the first deployment needs --import
	IsHostPath    bool   // only a Site with HostPaths has it
	within        Data   // the host path that contains it, and with which it is saved and restored
}

var (
	namedVolume      = Kind{source: "%s", declaration: "{}", internal: "volume-%s", DeletedByDown: true}
	projectDirectory = Kind{source: "./%s", internal: "dir-%s", inCheckout: "%s/"}
	projectFile      = Kind{source: "./%s.txt", target: "/records", internal: "file-%s-txt", inCheckout: "%s.txt"}
	anonymousVolume  = Kind{DeletedByDown: true}
	externalVolume   = Kind{source: "%s", declaration: "{external: true}", internal: "volume-%s", Imported: true}
	hostDirectory    = Kind{source: "/srv/%s", internal: "path-srv-%s", IsHostPath: true}
	hostFile         = Kind{source: "/srv/%s", target: "/records", internal: "path-srv-%s", IsHostPath: true}
	inPhotos         = Kind{source: "/srv/photos/%s", IsHostPath: true, within: photos}
	stateDirectory   = Kind{directory: "${self.state}", DeletedByDown: true}
	fileset          = Kind{source: "%s", internal: "%s", directory: "${dep.shelf.path}/in", DeletedByDown: true}
)

// DataSet is a place to which one service writes records.
type DataSet struct {
	Name    Data
	Service Service
	Kind
	optional bool // edits add and remove it
}

// DataSets is all data of the project, in both languages.
var DataSets = []DataSet{
	{Name: "orders", Service: Web, Kind: namedVolume},
	{Name: "files", Service: Web, Kind: projectDirectory},
	{Name: "cache", Service: Web, Kind: namedVolume, optional: true},
	{Name: "rows", Service: DB, Kind: namedVolume},
	{Name: "archive", Service: DB, Kind: externalVolume},
	{Name: "scratch", Service: DB, Kind: anonymousVolume},
	{Name: "queue", Service: Worker, Kind: namedVolume},
	{Name: "ledger", Service: Worker, Kind: projectFile},
	{Name: photos, Service: Web, Kind: hostDirectory},
	{Name: "thumbs", Service: Web, Kind: inPhotos, optional: true},
	{Name: Disk, Service: DB, Kind: hostDirectory},
	{Name: Diary, Service: Worker, Kind: hostFile},
	{Name: "sessions", Service: Web, Kind: stateDirectory},
	{Name: "index", Service: DB, Kind: stateDirectory},
	{Name: shelf, Service: DB, Kind: fileset},
	{Name: "jobs", Service: Worker, Kind: stateDirectory},
}

// Disk is the mount point of a removable disk, and Diary is a file that the node must have from the start.
const (
	Disk  Data = "disk"
	Diary Data = "diary"

	photos Data = "photos"
	shelf  Data = "shelf"
)

func dataSetNamed(name Data) DataSet {
	return DataSets[slices.IndexFunc(DataSets, func(d DataSet) bool { return d.Name == name })]
}

// holder returns the data set that commands name in place of d.
func (d DataSet) holder() DataSet {
	if d.within == "" {
		return d
	}
	return dataSetNamed(d.within)
}

// dataSets returns the data that the site's project can have.
func (s Site) dataSets() []DataSet {
	return slices.DeleteFunc(slices.Clone(DataSets), func(d DataSet) bool {
		return d.IsHostPath && !s.HostPaths || d.Language() != s.Language
	})
}

func (s Site) optionalData() []DataSet {
	return slices.DeleteFunc(s.dataSets(), func(d DataSet) bool { return !d.optional })
}

// Language is that of the projects that can have the data set.
func (d DataSet) Language() Language {
	if d.directory != "" {
		return HCL
	}
	return Compose
}

// writers returns the services whose records reach the data set.
func (d DataSet) writers() []Service {
	if d.Language() == HCL && d.Service == DB {
		return []Service{DB, Web}
	}
	return []Service{d.Service}
}

// Source is the data set's name in commands.
func (d DataSet) Source() string {
	if d.source == "" {
		return string(d.Service)
	}
	return fmt.Sprintf(d.source, d.Name)
}

// IsInCheckout reports whether the data set starts as a file or directory of the project.
func (d DataSet) IsInCheckout() bool { return d.inCheckout != "" }

// mount is the data set's entry under its service's volumes.
func (d DataSet) mount(source string) string {
	if d.source == "" {
		return fmt.Sprintf("/mnt/%s", d.Name)
	}
	return fmt.Sprintf("%s:/mnt/%s%s", source, d.Name, d.target)
}

// Internal is the data set's name in Isonomia's JSON.
func (d DataSet) Internal() string {
	if d = d.holder(); d.source == "" {
		return string(d.Service)
	}
	return fmt.Sprintf(d.internal, d.Name)
}
