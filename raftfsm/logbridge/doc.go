// Package logbridge writes the log messages of hashicorp/raft to the agent's log, at levels that suit an operator.
package logbridge
