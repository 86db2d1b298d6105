services:
  db:
    image: localhost:5000/mariadb:1
    command: mariadbd --max-connections=77 --innodb-log-file-size=8M --skip-name-resolve
    restart: always
    environment:
      MARIADB_ROOT_PASSWORD: ${DB_ROOT_PASSWORD:?}
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${DB_PASSWORD}
    volumes:
      - db_data:/var/lib/mysql
    healthcheck:
      test: mariadb -h 127.0.0.1 -u wordpress -p"$$MARIADB_PASSWORD" -e 'SELECT 1'
      interval: 5s
      start_period: 2m

  wordpress:
    image: localhost:5000/wordpress:1
    restart: always
    depends_on:
      db:
        condition: service_healthy
    ports:
      - 8080:80
    environment:
      RELEASE: ${RELEASE:-first}
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD}
      WORDPRESS_CONFIG_EXTRA: |
        define('WP_HOME', "http://{$$_SERVER['HTTP_HOST']}");
    volumes:
      - wp_data:/var/www/html
      - ./uploads.ini:/etc/php/conf.d/uploads.ini
      - ./notes.php:/var/www/html/wp-content/mu-plugins/notes.php:ro

volumes:
  db_data:
  wp_data:

x-isonomia:
  copies: 2
  backups: {every: 1h, take_over: 10s}
