package mailstore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"path"
	"strings"

	"pillarbox/cachefs/mailstore"
)

func Example() {
	ctx := context.Background()
	store, err := mailstore.Connect(ctx, confDir, nil) // confDir was written by "pillarbox join"
	if err != nil {
		log.Fatal(err)
	}
	vmail := &mailstore.Owner{UID: 5000, GID: 5000}
	if err := store.MkdirAll(ctx, "example.org/alice", &mailstore.MkdirOptions{Owner: vmail}); err != nil {
		log.Fatal(err)
	}
	if err := store.Put(ctx, "example.org/alice/filter.sieve", strings.NewReader("keep;"), nil); err != nil {
		log.Fatal(err)
	}
	data, err := store.Get(ctx, "example.org/alice/filter.sieve")
	if err != nil {
		log.Fatal(err)
	}
	info, err := store.Stat(ctx, "example.org/alice/filter.sieve")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(data), info.Mode(), info.Sys().(*mailstore.Inode).Owner.UID)
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}
	// Output: keep; -rw------- 5000
}

func ExampleStore_Deliver() {
	ctx, store := connect()
	defer closeStore(store)
	if err := store.MkdirAll(ctx, "example.org/bob", nil); err != nil {
		log.Fatal(err)
	}
	for _, user := range []string{"bob", "nobody"} {
		message := strings.NewReader("Subject: Offer\n\nBuy now.\n")
		name, err := store.Deliver(ctx, "example.org/"+user+"/Maildir", message, &mailstore.DeliverOptions{Folder: "Junk"})
		switch {
		case err == nil:
			fmt.Println("250 stored in", path.Dir(name))
		case errors.Is(err, mailstore.ErrTemporary):
			fmt.Println("451", err)
		default:
			fmt.Println("550", err)
		}
	}
	// Output:
	// 250 stored in example.org/bob/Maildir/.Junk/new
	// 550 deliver example.org/nobody/Maildir: no such file or directory
}

func ExampleStore_FS() {
	ctx, store := connect()
	defer closeStore(store)
	if err := store.MkdirAll(ctx, "example.org/carol/sieve", nil); err != nil {
		log.Fatal(err)
	}
	if err := store.Put(ctx, "example.org/carol/sieve/main", strings.NewReader("keep;"), nil); err != nil {
		log.Fatal(err)
	}
	err := fs.WalkDir(store.FS(ctx), "example.org/carol", func(name string, _ fs.DirEntry, err error) error {
		fmt.Println(name)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// example.org/carol
	// example.org/carol/sieve
	// example.org/carol/sieve/main
}

func ExampleStore_Sync() {
	ctx, store := connect()
	defer closeStore(store)
	if err := store.MkdirAll(ctx, "example.org/dave", nil); err != nil {
		log.Fatal(err)
	}
	if err := store.SetXattr(ctx, "example.org/dave", "user.plan", []byte("gold")); err != nil {
		log.Fatal(err)
	}
	if err := store.Sync(ctx); err != nil { // now the attribute survives a power cut
		log.Fatal(err)
	}
	plan, err := store.GetXattr(ctx, "example.org/dave", "user.plan")
	fmt.Println(string(plan), err)
	// Output: gold <nil>
}
