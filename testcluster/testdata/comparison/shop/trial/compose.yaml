services:
  sound:
    image: localhost:5000/app:1
    ports: ["8004:80"]
  broken:
    image: localhost:5000/app:1
    command: [sh, -c, "exit 3"]
    # Without a check, Docker's --wait may end before it has noticed the exit.
    healthcheck: {test: "exit 1", interval: 1s}
