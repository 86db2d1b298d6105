// Package config reads models: directories of HCL files and inventories.
//
// Parse returns a Model, or diagnostics with file, line and a hint. Expressions stay unevaluated in a Model, because self,
// dep and node are known only after placement. Package plan then evaluates them with Evaluate and the Eval functions.
package config
