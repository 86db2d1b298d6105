// Package transplant adapts a model from a backup to the cluster that recovers it. It hides how the old nodes are mapped to the new ones,
// and how placement rules that the new cluster cannot meet are dropped from the model.
package transplant
