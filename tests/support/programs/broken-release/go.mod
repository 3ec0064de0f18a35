module broken-release

go 1.24
