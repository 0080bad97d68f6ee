// Prints the ID of the cluster at the admin address in the first argument. TOKEN is its admin token.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	adminv1 "roadstead/admin/v1"
)

func main() {
	connection, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	client := adminv1.NewAdministrationClient(connection)
	call := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+os.Getenv("TOKEN"))
	status, err := client.GetClusterStatus(call, &adminv1.GetClusterStatusRequest{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(status.ClusterId)
}
