// Package diff compares a manifest with the deployed generation, and explains the differences to the user. It hides how old and new
// instances are paired, the wording of all reasons and warnings, and how a large plan is split into commands for the log.
package diff
