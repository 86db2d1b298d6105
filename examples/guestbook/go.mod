module example.org/guestbook

go 1.27.0
