package testkit

import "regexp"

// HCLAdvice matches the syntax and the terms of an HCL model, which mean nothing to the user of a Compose file.
var HCLAdvice = regexp.MustCompile(`\b[a-z_]+ = ["\[{%\w]|\b(state|run|health|port|volume|ids|resources)( %q| "\w+")? \{|\b(self|secret|var)\.(NAME|%|port|host|state|files|index)|` +
	`\b(a|an|the|its|this|same|that|service's) (\w+ )?blocks?\b|\bper_node\b|\b(file|jsonencode)\(|\bin the model\b|compose\.hcl:`)
