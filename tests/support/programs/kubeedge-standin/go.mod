// Stand-ins written for these tests; this module contains none of KubeEdge's code. It has KubeEdge's module path
// because Beehive recognises EdgeCore and keadm by the import paths in their build information.
module github.com/kubeedge/kubeedge

go 1.24
