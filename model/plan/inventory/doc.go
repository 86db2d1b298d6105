// Package inventory describes what nodes offer: their attributes, database servers and installed software. It hides how the values that
// a node announces are merged with those of a model, and how a constraint or a snapshot is checked against them.
package inventory
