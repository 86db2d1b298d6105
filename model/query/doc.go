// Package query answers small questions about deployed systems and their models: which services form an application, which
// data a service can change, and what a model was translated from. It hides how these facts are derived from State, and has the
// helpers that model/plan and its other internal packages share.
package query
