// Package config parses models: the HCL files and inventories in which a user describes services.
//
// Parse returns a Model, or diagnostics with file, line and a hint. Expressions stay unevaluated in a Model, because the variables self, dep and node
// are known only after services are placed on nodes. Package plan then evaluates them with Evaluate and the Eval functions.
package config
