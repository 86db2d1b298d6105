module github.com/isonomia-mesh/isonomia/examples/tcpproxy

go 1.27.0
