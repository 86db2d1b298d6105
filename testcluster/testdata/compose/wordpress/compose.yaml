# Shaped like the example of the official image: nothing says that WordPress needs its database.
services:
  wordpress:
    image: localhost:5000/wordpress:${TAG:-1}
    restart: always
    ports: ["8080:80"]
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: press
      WORDPRESS_DB_USER: author
      WORDPRESS_DB_PASSWORD: of-the-author
    volumes: ["wordpress:/var/www/html"]

  db:
    image: localhost:5000/mariadb:1
    restart: always
    environment:
      MARIADB_DATABASE: press
      MARIADB_USER: author
      MARIADB_PASSWORD: of-the-author
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
    volumes: ["db:/var/lib/mysql"]

volumes:
  wordpress:
  db:
