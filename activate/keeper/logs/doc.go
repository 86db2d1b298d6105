// Package logs reads the service logs that the keeper (process supervisor) writes. Each line is a record. The newest are in NAME.log, older ones in
// NAME.log.1 and so on. The package comment of keeper describes the format.
package logs
