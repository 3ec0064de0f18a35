package main

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// sizeDigits is the length of the number at the end of the file, which is the size of the archive before it.
const sizeDigits = 16

var errDamaged = errors.New("this file is damaged; fetch it again. Nothing was changed")

// unpack writes the content of the archive's top directory into directory.
func unpack(directory string) error {
	file, err := os.Open(self)
	if err != nil {
		return err
	}
	defer file.Close()
	stream, err := archiveIn(file)
	if err != nil {
		return errDamaged
	}
	archive := tar.NewReader(stream)
	for {
		header, err := archive.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return errDamaged
		}
		if err := extract(header, archive, directory); err != nil {
			return err
		}
	}
	if _, err := io.Copy(io.Discard, stream); err != nil { // The checksum is verified at the end of the stream.
		return errDamaged
	}
	return nil
}

func archiveIn(file *os.File) (io.Reader, error) {
	end, err := file.Seek(-sizeDigits, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	digits, err := io.ReadAll(file)
	if err != nil {
		return nil, err
	}
	size, err := strconv.ParseInt(string(digits), 10, 64)
	if err != nil {
		return nil, err
	}
	return gzip.NewReader(bufio.NewReaderSize(io.NewSectionReader(file, end-size, size), 1<<16))
}

func extract(header *tar.Header, content io.Reader, directory string) error {
	_, name, _ := strings.Cut(header.Name, "/")
	if name == "" {
		return nil
	}
	if !filepath.IsLocal(name) {
		return errDamaged
	}
	path := filepath.Join(directory, name)
	if header.Typeflag == tar.TypeDir {
		return os.Mkdir(path, 0o755)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, header.FileInfo().Mode().Perm())
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(file, content)
	if _, isOfDisk := errors.AsType[*fs.PathError](err); err != nil && !isOfDisk {
		return errDamaged
	}
	return err
}
