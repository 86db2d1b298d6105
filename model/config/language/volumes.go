package language

var volume = Block{Name: "volume", Label: "NAME", Attributes: []Attribute{
	{"path", "where the program of the image sees the volume", `"/data"`, "must be given"},
	{"from", "a service of `type = \"volume\"` that has the data", `"uploads"`, "they are in the service's own state"},
	{"subpath", "with `from`: mount only this part of it", `"pictures"`, "all of it"},
	{"read_only", "the program cannot change the volume", `true`, "`false`"},
	{"seed", "whether a new volume gets the files that the image has at `path`", `false`, "`true`"},
}}

var mount = Block{Name: "mount", Label: "PATH", Attributes: []Attribute{
	{"source", "a file or a directory of a package", `"${package.python}/pip.conf"`, ""},
	{"content", "instead of `source`: the text of a file. It may contain secrets", `"listen 80"`, ""},
	{"mode", "with `content`: the file's permissions, as octal digits", `"0400"`, "`\"0444\"`; `\"0555\"` if it begins with `#!`"},
}}
