// Package logs reads the logs that the keeper writes of services. Each line is a record. The newest are in NAME.log, older ones
// in NAME.log.1 and so on. The package comment of keeper draws them.
package logs
