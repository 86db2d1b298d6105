package upload

var InferModes = inferModes
