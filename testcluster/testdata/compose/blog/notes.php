<?php
// A note is a post and an uploaded file.
add_filter('pre_http_request', fn() => new WP_Error('offline'));
add_filter('pre_wp_mail', '__return_true');
add_action('wp_loaded', function () {
    global $wpdb;
    if (isset($_GET['add'])) {
        if (wp_upload_bits("$_GET[add].txt", null, "$_GET[add]\n", '2020/01')['error'] ||
            !wp_insert_post(['post_title' => $_GET['add'], 'post_content' => 'note', 'post_status' => 'publish'])) {
            status_header(500);
        }
    } elseif (isset($_GET['notes'])) {
        foreach ($wpdb->get_col("SELECT post_title FROM wp_posts WHERE post_content = 'note'") as $note) {
            readfile(WP_CONTENT_DIR . "/uploads/2020/01/$note.txt");
        }
    } elseif (isset($_GET['facts'])) {
        echo json_encode([get_bloginfo(), posix_geteuid(), ini_get('upload_max_filesize'), DB_PASSWORD,
            $wpdb->get_row('SELECT CURRENT_USER(), @@port, @@max_connections'), $_SERVER['SERVER_PORT']]);
    } elseif (isset($_GET['release'])) {
        echo getenv('RELEASE');
    } else {
        return;
    }
    exit;
});
