// Drains a frontend and waits for the event that confirms its partner has taken over.
//
// Usage: drain CA CERT KEY HOST:PORT FRONTEND
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	v1 "example.org/leasehold/v1"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(address string) v1.AdminClient {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Args[1])))
	own := must(tls.LoadX509KeyPair(os.Args[2], os.Args[3]))
	// Every store node's certificate includes this host name.
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}, ServerName: "leasehold-store"}
	return v1.NewAdminClient(must(grpc.Dial(address, grpc.WithTransportCredentials(credentials.NewTLS(config)))))
}

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: drain CA CERT KEY HOST:PORT FRONTEND")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// A follower returns the leader's address in the response metadata.
	admin := connect(os.Args[4])
	var header, trailer metadata.MD
	_, err := admin.Status(ctx, &v1.StatusRequest{}, grpc.Header(&header), grpc.Trailer(&trailer))
	if leader := metadata.Join(header, trailer).Get("leasehold-leader"); len(leader) > 0 {
		admin = connect(leader[0])
	} else if err != nil {
		log.Fatal(err)
	}

	// Wait for the first message of the watch before draining, so that no event is missed.
	events := must(admin.WatchEvents(ctx, &v1.WatchEventsRequest{}))
	must(events.Recv())
	response := must(admin.DrainFrontend(ctx, &v1.DrainFrontendRequest{Frontend: os.Args[5], On: true}))
	if !response.Changed {
		fmt.Println("the frontend is already drained")
		return
	}
	for {
		for _, event := range must(events.Recv()).Events {
			fmt.Println(event.Number, event.Subject, event.What, event.Reason)
			if event.What == "PARTNER-DOWN" {
				return
			}
		}
	}
}
